"""The commands `borealis local sql` and `borealis local uri`, which connect to a cluster in local mode.

They work like `borealis sql` and `borealis uri`, but take local mode's options, such as `--state`.
"""

from borealis_manage.cli.options import NamespaceOption, StateOption
from borealis_manage.cli.sql import ClientArguments, ReaderOption, VerifyOption, connecting, run_client, say_uri
from borealis_manage.errors import CommandError
from borealis_manage.operations import access, clusters
from borealis_manage.operations.trust import offers_tls

from borealis_local.cli.commands import ClusterOption
from borealis_local.connection import connect_to, state_of


def sql(
    arguments: ClientArguments = None,
    reader: ReaderOption = False,
    cluster: ClusterOption = "",
    namespace: NamespaceOption = "",
    state: StateOption = None,
) -> None:
    """Open psql or mysql on the writer, or on a reader.

    The connection is by verified TLS where the server offers it.

    \b
    Examples:
      borealis local sql
      borealis local sql --reader
      borealis local psql -- -c 'select pg_is_in_recovery()'
      borealis local psql -- -c 'select ssl, version from pg_stat_ssl where pid = pg_backend_pid()'
      borealis local sql -- -e 'show databases'
    """
    with connecting(connect_to(state_of(state), namespace), cluster, reader=reader) as (login, trust):
        run_client(login, trust if offers_tls(login.host, login.port, login.engine) else None, [], arguments or [])


def uri(
    reader: ReaderOption = False,
    verify: VerifyOption = False,
    cluster: ClusterOption = "",
    namespace: NamespaceOption = "",
    state: StateOption = None,
) -> None:
    """Print a connection URI, including the password.

    Most clients use TLS automatically if the server offers it. With --verify, they also verify its certificate.

    \b
    Examples:
      psql "$(borealis local uri)"
      psql "$(borealis local uri --verify)"
      borealis ledger run --url "$(borealis local uri)"
    """
    where = state_of(state)
    client = connect_to(where, namespace)
    live = clusters.select_cluster(client, client.namespace, cluster)
    name = live["metadata"]["name"]
    login = access.find_login(client, live, reader=reader)
    if verify and not offers_tls(login.host, login.port, login.engine):
        raise CommandError(f"{name} offers no TLS yet; leave out --verify, or try again")
    say_uri(client, live, login, where.authority(client.namespace, name) if verify else None, reader=reader)
