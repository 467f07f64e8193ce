"""SQL without the engine's own client: sessions as the master user, and the statements of a script."""
