"""etcdctl's streams survive the loss of the leader that serves them."""

import asyncio
import shutil
import subprocess
from contextlib import ExitStack
from pathlib import Path

import pytest

from coord.client import Client
from coord.localcluster import LocalCluster
from tests.support.containers import output_of
from tests.support.faults import lead
from tests.support.waiting import eventually


@pytest.mark.slow
@pytest.mark.skipif(shutil.which("etcdctl") is None, reason="etcdctl is not installed")
async def test_a_watch_and_a_keep_alive_survive_leader_kills(
    default_cluster: LocalCluster, tmp_path: Path
) -> None:
    cluster = default_cluster
    with ExitStack() as stack:
        etcdctl = ("etcdctl", f"--endpoints={','.join(cluster.endpoints)}")

        def start(*words: str) -> Path:
            path = tmp_path / words[0]
            output = stack.enter_context(path.open("w"))
            process = stack.enter_context(subprocess.Popen([*etcdctl, *words], stdout=output))
            stack.callback(process.kill)
            return path

        lease = output_of(*etcdctl, "lease", "grant", "15").split()[1]
        renewals = start("lease", "keep-alive", lease)
        await eventually(renewals.read_text, 60)
        async with Client(cluster.endpoints, timeout_ms=30_000) as client:
            events = start("watch", "etcdctl", f"--rev={await client.kv.put('etcdctl', '')}")
            for node in cluster.node_ids:
                await lead(cluster, node)
                await asyncio.to_thread(cluster.kill, node)
                await client.kv.put("etcdctl", node)
                await eventually(lambda node=node: node in events.read_text(), 60)
                await asyncio.to_thread(cluster.start, node)
        before = renewals.read_text().count("keepalived")
        await eventually(lambda: renewals.read_text().count("keepalived") > before, 60)
