"""The pinned drivers and suites. Each is fetched by its language's own tool when it is first needed, and not kept."""

import json
import shutil
import sys
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from typing import Final

from installcheck.source import run

GUESTS: Final = Path(__file__).with_name("guests")
DJANGO: Final = "5.2.20"
SQLALCHEMY: Final = "2.1.10"
LIBRARIES: Final = (
    "mysqlclient==2.3.1", "pymysql==1.2.4", "cryptography==50.0.2", "pytest==9.2.0", "greenlet==3.5.6",
    "typing-extensions==4.16.0", "asgiref==3.13.0", "sqlparse==0.6.1", "pyyaml==6.0.3",
)  # fmt: skip
CONNECTOR_J: Final = "com.mysql:mysql-connector-j:9.7.0"
MAVEN_COPY: Final = "org.apache.maven.plugins:maven-dependency-plugin:3.6.1:copy"
GO_DRIVER: Final = "github.com/go-sql-driver/mysql@v1.11.0"


@dataclass
class Downloads:
    """A directory with what was fetched so far. Each property raises Unavailable if this machine cannot have it."""

    place: Path

    @cached_property
    def python(self) -> str:
        """The interpreter of an environment with the drivers, and with what the suites import."""
        run([sys.executable, "-m", "venv", "python"], self.place)
        python = str(self.place / "python/bin/python")
        run([python, "-m", "pip", "install", "--quiet", "--no-cache-dir", "--no-compile", *LIBRARIES], self.place)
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
        places = [f"-Dmaven.repo.local={self.place / 'maven'}", f"-DoutputDirectory={self.place}"]
        run(["mvn", "--quiet", "--batch-mode", MAVEN_COPY, f"-Dartifact={CONNECTOR_J}", *places], self.place)
        return next(self.place.glob("mysql-connector-j-*.jar"))

    @property
    def go(self) -> list[str]:
        """The command `go`, with its modules and its cache here."""
        return ["env", f"GOPATH={self.place}/go", f"GOCACHE={self.place}/go/cache", "GOFLAGS=-modcacherw", "go"]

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
        run([*pip, f"{name}=={version}"], self.place)
        run(["tar", "-xf", f"{name}-{version}.tar.gz"], self.place)
        return self.place / f"{name}-{version}"
