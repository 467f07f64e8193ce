"""The differences between MySQL's release series.

To add one, see docs/develop/add-a-major-version.md.

See docs/design/upgrades.md#default-versions.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final


@dataclass(frozen=True, slots=True, kw_only=True)
class MysqlSeries:
    """The server options, components and removed features that are specific to one MySQL release series.

    The options that all series share are in the module `settings`.
    """

    options: Mapping[str, str]  # of every mysqld; users cannot change them
    components: tuple[str, ...] = ()  # that a new database loads
    removed_login_plugins: tuple[str, ...] = ()  # authentication plugins that only earlier series have
    loadable_functions: tuple[str, ...] = ()  # built into earlier series, and now provided by `components`


SERIES: Final[Mapping[str, MysqlSeries]] = {
    # A replica must know each plugin that an account names
    "8.4": MysqlSeries(options={"mysql_native_password": "ON"}),
    # It has MD5() and SHA1(), which are built into 8.4. No user may install a component
    "9.7": MysqlSeries(
        options={},
        components=("component_classic_hashing",),
        removed_login_plugins=("mysql_native_password",),
        loadable_functions=("md5", "sha", "sha1"),
    ),
}
# Statement types that mysqld reports under a new name: name in 9.7 -> name in 8.4
RENAMED_COMMANDS: Final[Mapping[str, str]] = {
    "call_procedure": "call",
    "create_spatial_reference_system": "create_srs",
    "create_udf": "create_function",
    "drop_spatial_reference_system": "drop_srs",
    "grant_roles": "grant_role",
    "revoke_roles": "revoke_role",
}
