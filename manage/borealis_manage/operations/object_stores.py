"""Opens an object store from this machine, with the credentials in a Secret or in the environment.

`read_store` starts its own asyncio event loop, so an asynchronous caller must run it in a thread.
"""

import asyncio
import tempfile
from collections.abc import Awaitable, Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from borealis_engine.offsite.backup.store.errors import StoreFailed
from borealis_engine.offsite.backup.store.object_store import ObjectStore
from borealis_engine.volume.proto.backup import ObjectMalformed

from borealis_manage.errors import NotFound, StoreUnreadable
from borealis_manage.kube.client import ApiClient, Object
from borealis_manage.operations import access
from borealis_manage.phrases import Argument

SECRET: Final = Argument("secret")


@dataclass(frozen=True, slots=True, kw_only=True)
class StoreAccess:
    """The URL and the credentials of an object store that holds backups or logs."""

    url: str
    secret: str = ""  # name; without one the credentials come from the environment
    keys: Mapping[str, bytes] = field(default_factory=dict, repr=False)  # the values of that Secret
    spec: Object = field(default_factory=dict, repr=False)  # of the live DBCluster that names the store, if any
    uid: str = ""  # of that DBCluster
    field: str = "spec.backup"  # that names the store; errors point there


def read_keys(connect: Callable[[], ApiClient], secret: str, option: str | Argument = SECRET) -> Mapping[str, bytes]:
    """Return the credentials in the named Secret, or {} if no name is given.

    If the Secret does not exist, raise NotFound with advice to correct the command's `option`.
    """
    keys = access.read_secret(connect(), connect().namespace, secret) if secret else {}
    if keys is None:
        raise NotFound(connect().locate(f'there is no Secret "{secret}"'), remedy=("create it, or give ", option))
    return keys


@contextmanager
def mount_keys(keys: Mapping[str, bytes]) -> Iterator[Path]:
    """Yield a private temporary directory with a file for each key of a Secret, like a Secret volume in a pod."""
    with tempfile.TemporaryDirectory() as folder:
        for key, value in keys.items():
            Path(folder, Path(key).name).write_bytes(value)
        yield Path(folder)


def read_store[T](store: StoreAccess, work: Callable[[ObjectStore], Awaitable[T]]) -> T:
    """Run the coroutine function `work` on the object store. Raise StoreUnreadable if the store cannot be read."""

    async def run(keys: Path) -> T:
        return await work(ObjectStore(store.url, keys, field=store.field))

    with mount_keys(store.keys) as folder:
        try:
            return asyncio.run(run(folder))
        except (StoreFailed, ObjectMalformed) as error:
            raise StoreUnreadable(str(error)) from error
