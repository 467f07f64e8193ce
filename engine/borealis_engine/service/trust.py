"""The TLS context for servers that are not Borealis's own: Vault, an OIDC issuer, the Kubernetes API.

It verifies as kubectl and Vault's client do. Python's default context also refuses a CA without key usage
or key identifiers, such as one from `openssl req -x509`, of MicroK8s, or of an old EKS cluster.
"""

import ssl


def make_client_context(*, system_roots: bool) -> ssl.SSLContext:
    """Return a context that verifies chain, validity and host name. The caller loads any CA of its own into it."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN  # a CA that the user names need not be a root
    if system_roots:
        context.load_default_certs()
    return context


def explain_rejection(error: BaseException | None) -> str:
    """Return OpenSSL's reason if a rejected certificate has caused the error, and an empty string otherwise."""
    while error is not None and not isinstance(error, ssl.SSLCertVerificationError):
        error = error.__cause__ or error.__context__
    return "" if error is None else str(getattr(error, "verify_message", error))
