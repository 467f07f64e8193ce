"""What a soak writes to MySQL, and checks there."""
