"""MySQL's `MajorUpgrade`: the new mysqld starts once in the old one's directory, and upgrades the data dictionary.

Invariant: the conversion commits no transaction with a GTID. So the new MySQL version's binlog continues the old
version's.
"""

import time
from collections.abc import Mapping, Set
from typing import Final

from borealis_engine.contract.names import SUPERUSER
from borealis_engine.contract.upgrade import UpgraderTask
from borealis_engine.contract.volume import Lsn
from borealis_engine.engines.mysql.binaries import MysqlBinaries
from borealis_engine.engines.mysql.engine import MysqlEngine
from borealis_engine.engines.mysql.formats.binlog_format import render_origin
from borealis_engine.engines.mysql.history.cuts import write_cuts
from borealis_engine.engines.mysql.series import SERIES
from borealis_engine.engines.mysql.server import MysqlServer
from borealis_engine.engines.mysql.settings import BUFFER_POOL
from borealis_engine.engines.mysql.sql.session import AGENT_HOST, Row, Sessions
from borealis_engine.engines.mysql.upgrade.standalone import run_standalone
from borealis_engine.engines.mysql.upgrade.survey import MOST_NAMES, find_invalid_views, list_blockers, list_notes
from borealis_engine.instance.cache.fetching.wrapped_calls import require_wrapped
from borealis_engine.instance.sql_engine.major_upgrade import Conversion, Converted, list_parameter_blockers
from borealis_engine.instance.sql_engine.parameters import replace_refused
from borealis_engine.instance.sql_engine.server import Server
from borealis_engine.instance.sql_engine.setup import InstanceSetup
from borealis_engine.instance.sql_engine.values import Vetted
from borealis_engine.service.host.errors import UpgradeBlocked

_CORRECT_DEFINITIONS: Final = "correct or drop these objects, and quote names that have become reserved words"
_DYNAMIC_PRIVILEGES: Final = f"""
    select user, host, priv from mysql.global_grants
    where not (host = '{AGENT_HOST}' and (user = '{SUPERUSER}' or user like 'mysql.%'))
"""


class MysqlUpgrade:
    """A major upgrade of a database from one installed MySQL release series to another.

    The constructor blocks, because it runs both versions of mysqld to validate the user's parameters.
    """

    def __init__(self, old: MysqlBinaries, new: MysqlBinaries, setup: InstanceSetup, task: UpgraderTask) -> None:
        self.source = MysqlEngine(old)
        self._new = new
        self._setup = setup.beside("source")

        def vet(engine: MysqlEngine, parameters: Mapping[str, str]) -> Vetted:
            return engine.vet(setup, {name: value for name, value in parameters.items() if name != BUFFER_POOL})

        in_effect = replace_refused(task.settings, vet(self.source, task.settings.parameters).refused)
        self._parameters = vet(MysqlEngine(new), vet(self.source, in_effect).accepted)

    async def convert(self, server: Server, conversion: Conversion) -> Converted:
        """Upgrade the data directory in place to the new MySQL release series.

        A dry run also checks that the upgraded database starts with the user's parameters.
        """
        assert isinstance(server, MysqlServer)
        if conversion.environment:
            require_wrapped(self._new.path("mysqld"))
        conversion.tell("checking whether the database can be upgraded")
        await self._require_upgradable(server.sessions)
        notes = await list_notes(server.sessions, self._new.major)
        invalid_views = await find_invalid_views(server.sessions)
        privileges = set(await server.sessions.rows(_DYNAMIC_PRIVILEGES))
        await _shut_down_keeping_binlog(server, conversion)

        conversion.tell("upgrading the data dictionary")
        async with run_standalone(self._new, self._setup, conversion, {}, remedy=_CORRECT_DEFINITIONS) as sessions:
            await self._install_components(sessions)
            await self._require_valid_views(sessions, excepted=invalid_views.keys())
            await _revoke_added_privileges(sessions, privileges)

        began = time.monotonic()
        if conversion.is_rehearsal and self._parameters.accepted:
            await self._try_parameters(conversion)
        return Converted(data=conversion.old, lowest=Lsn(0), notes=tuple(notes), online_s=time.monotonic() - began)

    async def _require_upgradable(self, sessions: Sessions) -> None:
        blockers = list_parameter_blockers(self._parameters.refused)
        blockers += await list_blockers(sessions, self._new.major)
        if blockers:
            raise UpgradeBlocked(*blockers)

    async def _install_components(self, sessions: Sessions) -> None:
        for name in SERIES[self._new.major].components:
            if name not in SERIES[self.source.major].components:
                await sessions.rows("install component %s", (f"file://{name}",))

    async def _require_valid_views(self, sessions: Sessions, *, excepted: Set[str]) -> None:
        blockers = [
            f"view {view} fails in MySQL {self._new.major}: {error}; change or drop it"
            for view, error in (await find_invalid_views(sessions)).items()
            if view not in excepted
        ]
        if blockers:
            raise UpgradeBlocked(*blockers[:MOST_NAMES])

    async def _try_parameters(self, conversion: Conversion) -> None:
        conversion.tell(f"starting MySQL {self._new.major} with spec.parameters")
        parameters = self._parameters.accepted
        async with run_standalone(self._new, self._setup, conversion, parameters, remedy="change spec.parameters"):
            pass


async def _shut_down_keeping_binlog(server: MysqlServer, conversion: Conversion) -> None:
    """Shut down the old version's mysqld, and save the LSNs at which the log is divided into binlog files.

    Binlog clients can then read those files after the upgrade. The last file ends at the LSN of the upgraded database's
    first page image.
    """
    log_end = server.promotion.logged
    image_end = Lsn(log_end + len(render_origin(log_end, conversion.epoch, system_identifier=0)))
    [(executed,)] = await server.sessions.rows("select @@global.gtid_executed")
    server.binlog.note_cut(image_end, executed)
    await server.shut_down(is_current=True)
    await server.aclose()
    write_cuts(conversion.old, server.binlog.cuts, server.feed.description)


async def _revoke_added_privileges(sessions: Sessions, before: Set[Row]) -> None:
    """Revoke the privileges that mysqld's upgrade has automatically granted to holders of similar older privileges.

    Accounts in a newly created cluster do not have those privileges either.
    """
    for added in set(await sessions.rows(_DYNAMIC_PRIVILEGES)) - before:
        await sessions.rows("delete from mysql.global_grants where user = %s and host = %s and priv = %s", added)
