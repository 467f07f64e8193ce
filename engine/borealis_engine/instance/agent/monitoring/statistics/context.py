"""The context that all statistics collection tasks of an instance share, including their sampling interval."""

import logging
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from borealis_engine.contract.monitoring import Monitoring
from borealis_engine.contract.status import Role
from borealis_engine.instance.agent.monitoring.statistics.collected import CollectedStatistics, CollectionStep
from borealis_engine.instance.sql_engine.statistics import StatisticsSource
from borealis_engine.service.host.errors import ServerDied, StatementFailed
from borealis_engine.service.rest import sleep_or_rest
from borealis_engine.volume.client.errors import VolumeError

log = logging.getLogger(__name__)
AT_REST: Final = 4  # intervals between two samples of an idle instance


@dataclass(frozen=True, slots=True, kw_only=True)
class CollectionContext:
    """The server to collect statistics from, the monitoring settings, and the store for the results."""

    source: StatisticsSource
    data: Path
    collected: CollectedStatistics
    settings: Callable[[], Monitoring]
    role: Callable[[], Role | None]  # None while the instance is paused, or does not serve
    _logged: dict[CollectionStep, str] = field(default_factory=dict)  # the last error of each step

    @property
    def is_collecting(self) -> bool:
        """Whether statistics should be collected now: monitoring is enabled and the instance is serving."""
        return self.settings().enabled and self.role() in (Role.READER, Role.WRITER)

    async def await_sample(self) -> None:
        """Sleep until the next sample is due. An idle instance samples less often, unless a warning is yet to end."""
        interval = self.settings().interval_s
        await sleep_or_rest(interval, rest_s=interval if self.collected.dangers else AT_REST * interval)

    @contextmanager
    def attempting(self, step: CollectionStep) -> Iterator[None]:
        """Time the block, and suppress its errors, logging each once. A lost session only means a missing sample."""
        try:
            with self.collected.timing(step):
                yield
        except (ServerDied, StatementFailed, VolumeError, OSError) as error:
            if self._logged.get(step) != str(error):
                self._logged[step] = str(error)
                log.info("could not collect database statistics (step %s): %s", step, error)
