"""The pinned drivers and suites. Each is fetched by its language's own tool when it is first needed, and is cached."""

import fcntl
import json
import shutil
import sys
from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from typing import Final

from borealis_engine.testing.programs import PROGRAMS

from installcheck.source import run

GUESTS: Final = Path(__file__).with_name("guests")
CACHE: Final = PROGRAMS.resolve() / "mysql-suites"
DJANGO: Final = "6.1.4"
SQLALCHEMY: Final = "2.1.11"
LIBRARIES: Final = (
    "mysqlclient==2.3.2", "pymysql==1.2.4", "cryptography==51.0.1", "pytest==9.2.0", "greenlet==3.5.6",
    "typing-extensions==4.16.0", "asgiref==3.14.1", "sqlparse==0.6.1", "pyyaml==6.0.5",
)  # fmt: skip
CONNECTOR_J: Final = "com.mysql:mysql-connector-j:26.10.0"
MAVEN_COPY: Final = "org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy"
GO_DRIVER: Final = "github.com/go-sql-driver/mysql@v1.11.0"


def fetch_once(folder: Path, *commands: Sequence[str]) -> Path:
    """Return `folder`. Unless the same commands have already succeeded in it, empty it and run them there."""
    stamp = folder / "complete"
    wanted = json.dumps(commands)
    folder.parent.mkdir(parents=True, exist_ok=True)
    with folder.with_suffix(".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if stamp.exists() and stamp.read_text() == wanted:
            return folder
        if folder.exists():
            shutil.rmtree(folder)
        folder.mkdir()
        for command in commands:
            run(command, folder)
        stamp.write_text(wanted)
    return folder


@dataclass
class Downloads:
    """The downloads of one run. Each property raises Unavailable if this machine cannot have it."""

    place: Path  # gets a copy of each suite, because a suite writes into its source

    @cached_property
    def python(self) -> str:
        """The interpreter of an environment with the drivers, and with what the suites import."""
        python = str(CACHE / "python/bin/python")
        create = [str(Path(sys.executable).resolve()), "-m", "venv", "."]
        install = [python, "-m", "pip", "install", "--quiet", "--no-cache-dir", "--no-compile", *LIBRARIES]
        fetch_once(CACHE / "python", create, install)
        return python

    @cached_property
    def django(self) -> Path:
        """The source of Django."""
        return self._unpack("django", DJANGO)

    @cached_property
    def sqlalchemy(self) -> Path:
        """The source of SQLAlchemy."""
        return self._unpack("sqlalchemy", SQLALCHEMY)

    @cached_property
    def connector(self) -> Path:
        """The jar of Connector/J."""
        folder = CACHE / "connector"
        places = [f"-Dmaven.repo.local={folder / 'maven'}", f"-DoutputDirectory={folder}"]
        fetch_once(folder, ["mvn", "--quiet", "--batch-mode", MAVEN_COPY, f"-Dartifact={CONNECTOR_J}", *places])
        return next(folder.glob("mysql-connector-j-*.jar"))

    @property
    def go(self) -> list[str]:
        """The command `go`, with its modules and its compiled packages in CACHE."""
        return ["env", f"GOPATH={CACHE}/go", f"GOCACHE={CACHE}/go/cache", "GOFLAGS=-modcacherw", "go"]

    @cached_property
    def go_driver(self) -> Path:
        """The source of go-sql-driver, with the guest as its package `guest`."""
        module = Path(json.loads(run([*self.go, "mod", "download", "-json", GO_DRIVER], self.place))["Dir"])
        source = shutil.copytree(module, self.place / "go-sql-driver", copy_function=shutil.copyfile)
        (source / "guest").mkdir()
        shutil.copy(GUESTS / "driver.go", source / "guest")
        run([*self.go, "mod", "download"], source)
        return source

    def _unpack(self, name: str, version: str) -> Path:
        pip = [self.python, "-m", "pip", "download", "--quiet", "--no-cache-dir", "--no-deps", f"--no-binary={name}"]
        folder = fetch_once(CACHE / name, [*pip, f"{name}=={version}"])
        run(["tar", "-xf", f"{folder}/{name}-{version}.tar.gz"], self.place)
        return self.place / f"{name}-{version}"
