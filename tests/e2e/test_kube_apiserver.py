"""kube-apiserver with coord in place of etcd. It exits if a list has the revision 0."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from tests.support.api_server import kube_apiserver
from tests.support.rpc import local_node


@pytest.mark.long
async def test_it_starts_on_a_cluster_that_was_never_written(tmp_path: Path) -> None:
    def create_namespace(storage: str) -> None:
        with kube_apiserver(tmp_path, storage) as server:
            assert server.call("/api/v1/namespaces", {"metadata": {"name": "a"}}) == (201, "")
            assert server.call("/api/v1/namespaces/a") == (200, "")

    async with local_node() as node:
        await asyncio.to_thread(create_namespace, node.address)
