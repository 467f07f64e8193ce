"""Certificates: their renewal, the rollover of the authority, and the user's own certificate.

`assess_tls` evaluates the certificates once per pass. `steps` and `report` read its result.

See docs/design/security.md#certificate-renewal.
"""
