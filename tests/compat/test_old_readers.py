"""A client older than 0.3.0 never mistakes the pointer to a large value for the value."""

from __future__ import annotations

import asyncio

import pytest

from coord.client import Client
from tests.support.old_build import RELEASES, Build
from tests.support.rpc import local_node

READER = """
import sys
from coord.client import CoordError
from coord.client.sync import Client

with Client(sys.argv[1]) as client:
    print(client.tasks.claim(["q"]))
    try:
        client.tasks.get(sys.argv[2])
    except CoordError as error:
        print(error.definite, error)
"""


@pytest.mark.slow
@pytest.mark.parametrize("release", ["0.1.0", "0.2.0"])
async def test_it_gets_no_task_and_a_clear_error(releases: dict[str, Build], release: str) -> None:
    old = releases[RELEASES[release]]
    async with local_node() as node, Client(node.address) as client:
        pointer = await client.blobs.upload_value(bytes(2 << 20), queue="q")
        task = await client.tasks.submit("q", pointer)
        printed = await asyncio.to_thread(old.run, "-c", READER, node.address, task.task_id)
    claimed, error = printed.splitlines()
    assert claimed == "[]"
    assert error.startswith("True ")
    assert "more than 1 MiB, which this client cannot read" in error
