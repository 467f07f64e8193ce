"""A server of the last version in which CREATEROLE is enough to grant any role, and one of the newest version."""

import pytest

from .declaring import find_version, serving


@pytest.fixture(params=[15, 18])
async def server(request):
    async with serving(find_version(request.param)) as running:
        yield running
