"""Applications that keep a ledger by psycopg, asyncpg and JDBC. They run in the client pod."""
