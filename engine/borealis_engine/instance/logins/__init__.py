"""Logins by identity: checks a token that a client gives as its password, whatever the SQL engine.

The module `service` runs the checks on a thread of their own. `checker` passes a token to `web_tokens`, `sts` or
`rds_tokens`, and checks that the authenticated identity is mapped to the requested database role. `attempts` defines
the results of a login attempt.
"""
