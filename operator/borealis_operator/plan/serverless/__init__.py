"""Plan for a serverless cluster: when it pauses, the passes while it is paused, and the size of its instances."""
