from __future__ import annotations

import pytest

from coord.testing import LocalCluster
from tests.support.web import web_client


@pytest.fixture
async def cluster():
    async with LocalCluster() as running:
        yield running


@pytest.fixture
async def http(cluster):
    async with web_client(cluster.client.endpoints) as client:
        yield client
