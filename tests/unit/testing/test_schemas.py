"""JSON Schemas in a LocalCluster, whose clock does not wait long for other threads."""

from __future__ import annotations

import sys

import pytest

from coord.client import CoordError
from coord.testing import LocalCluster, virtual_time
from coord.workflow import sandbox
from coord.workflow.files import read_text

FLOW = "{name: w, input_schema: {type: integer}, nodes: {a: {queue: q}}}"


@pytest.mark.slow
async def test_checking_a_schema_takes_no_virtual_time(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(virtual_time, "_THREAD_PATIENCE_S", 0)  # as on a very slow machine
    async with LocalCluster() as cluster:
        before = cluster.now
        await cluster.client.workflows.start(read_text(FLOW), input=b"1")
        assert (cluster.now - before).total_seconds() < 0.1


async def test_a_missing_sandbox_is_named_in_the_error(monkeypatch: pytest.MonkeyPatch) -> None:
    sandbox.stop()
    monkeypatch.setattr(sys, "executable", "")
    async with LocalCluster() as cluster:
        with pytest.raises(CoordError, match="process for checking JSON Schemas is unavailable"):
            await cluster.client.workflows.start(read_text(FLOW), input=b"1")
