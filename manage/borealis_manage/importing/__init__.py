"""Imports a database from another server. `importer` says what the command needs, and each engine has a package."""
