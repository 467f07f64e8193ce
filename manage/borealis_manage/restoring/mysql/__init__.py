"""Restores MySQL tables and databases. Definitions are copied with SHOW CREATE, and rows with mysqldump."""
