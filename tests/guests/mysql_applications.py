"""Runs WordPress, MediaWiki and tools for MySQL from Debian's packages, without a web server."""

import json
import os
import subprocess
from dataclasses import dataclass
from pathlib import Path

from borealis_engine.testing.programs import PROGRAMS
from borealis_manage.mysql_uri import MysqlUri

from tests.guests import FOLDER

UNPACKED = PROGRAMS / "mysql-applications/usr"
COMMAND_S = 300
WIKI_SETTINGS = """
$wgEnableEmail = false;
$wgPingback = false;
$wgUseInstantCommons = false;
$wgCacheDirectory = false;
$wgDBerrorLog = false;
$wgDebugLogGroups = [];
"""


def run_program(*command, **options) -> str:
    """Return the standard output of a program, which must succeed. `options` are those of `subprocess.run`."""
    done = subprocess.run(command, capture_output=True, encoding="utf-8", timeout=COMMAND_S, check=False, **options)
    assert done.returncode == 0, f"{done.stdout}\n{done.stderr}"
    return done.stdout


def render_login(uri: MysqlUri) -> list[str]:
    return [f"--host={uri.host}", f"--port={uri.port}", f"--user={uri.user}", f"--password={uri.password}"]


@dataclass(frozen=True, slots=True, kw_only=True)
class WordPress:
    """A blog in an existing database."""

    uri: MysqlUri
    folder: Path

    def install(self) -> None:
        self._run("install")

    def write(self, title: str, text: str) -> None:
        self._run("write", title, text)

    def read(self, title: str) -> str:
        return json.loads(self._run("read"))[title]

    def _run(self, *words: str) -> str:
        env = {
            **os.environ,
            "DB_HOST": f"{self.uri.host}:{self.uri.port}",
            "DB_NAME": self.uri.database,
            "DB_USER": self.uri.user,
            "DB_PASSWORD": self.uri.password,
        }
        return run_program(
            "php", FOLDER / "wordpress.php", UNPACKED / "share/wordpress", *words, env=env, cwd=self.folder
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class MediaWiki:
    """A wiki whose installer creates its database and its account."""

    uri: MysqlUri
    folder: Path

    def install(self) -> None:
        self._run(
            "install",
            f"--dbserver={self.uri.host}:{self.uri.port}",
            f"--dbname={self.uri.database}",
            f"--installdbuser={self.uri.user}",
            f"--installdbpass={self.uri.password}",
            "--dbuser=wiki",
            "--dbpass=password-of-the-account",
            "--pass=password-of-the-administrator",
            "--server=http://wiki.invalid",
            f"--confpath={self.folder}",
            "Wiki",
            "Admin",
        )
        with (self.folder / "LocalSettings.php").open("a") as settings:
            settings.write(WIKI_SETTINGS)
        self._run("update", "--quick")

    def write(self, title: str, text: str) -> None:
        self._run("edit", "--user=Admin", title, text=text)

    def read(self, title: str) -> str:
        return self._run("getText", title).strip()

    def _run(self, script: str, *words: str, text: str = "") -> str:
        env = {**os.environ, "MW_CONFIG_FILE": str(self.folder / "LocalSettings.php")}
        return run_program("php", UNPACKED / f"share/mediawiki/maintenance/{script}.php", *words, env=env, input=text)
