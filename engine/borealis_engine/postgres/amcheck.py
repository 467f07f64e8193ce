"""Checks all tables and B-trees of a scratch PostgreSQL with pg_amcheck, which installs its extension everywhere."""

import asyncio
from contextlib import suppress
from typing import Final

from borealis_engine.contract.names import SUPERUSER
from borealis_engine.postgres.attached import Site
from borealis_engine.postgres.errors import CommandFailed

LONGEST: Final = 500  # bytes of findings
# No volume confirms commits here, users' event triggers stay out, and the pod has another PostgreSQL in its memory
OPTIONS: Final = "-c synchronous_commit=off -c session_replication_role=replica -c maintenance_work_mem=16MB"


async def require_intact(site: Site) -> None:
    """Raise CommandFailed with the first findings if a table or an index is damaged, or the two disagree."""
    address = site.sql_address
    process = await asyncio.create_subprocess_exec(
        site.binaries.path("pg_amcheck"), "--all", "--install-missing", "--heapallindexed", "--no-password",
        f"--host={address.sockets}", f"--port={address.port}", f"--username={SUPERUSER}",
        env={"PGOPTIONS": f"{address.options} {OPTIONS}"}, stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.STDOUT,
    )  # fmt: skip
    assert process.stdout is not None
    findings = b""
    try:
        while more := await process.stdout.read(1 << 16):  # it may have a line for each row
            findings = (findings + more)[:LONGEST]
        if await process.wait():
            raise CommandFailed(f"pg_amcheck: {' '.join(findings.decode(errors='replace').split())}")
    finally:
        with suppress(ProcessLookupError):
            process.kill()
        await process.wait()
