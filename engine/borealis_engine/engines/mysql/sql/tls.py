"""Makes a running mysqld present a renewed certificate."""

from typing import Final

from borealis_engine.engines.mysql.sql.session import MysqlRefusal, Sessions
from borealis_engine.instance.sql_engine.server_certificate import CERTIFICATE, KEY

UNVERIFIED: Final = "Invalid certificates"  # an error in loading the files has the same code, but another text


async def reload_certificate(sessions: Sessions) -> None:
    """Load the certificate and key of the data directory. If mysqld cannot use them, the earlier ones stay in force.

    mysqld also verifies its own certificate against `ssl_ca`, which is a warning at startup but an error in a reload.
    `ssl_ca` stays unset: the Secret need not have a root certificate, and that CA must not vouch for clients.
    """
    await sessions.rows("set global ssl_cert = %s, ssl_key = %s", (CERTIFICATE, KEY))
    try:
        await sessions.rows("alter instance reload tls")
    except MysqlRefusal as error:
        if UNVERIFIED not in error.reason:
            raise
        await sessions.rows("alter instance reload tls no rollback on error")
