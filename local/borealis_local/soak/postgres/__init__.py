"""What a soak writes to PostgreSQL, and checks there."""
