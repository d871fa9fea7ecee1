"""Records the three data directories of a release's cluster, with work of many kinds in flight.

    python -m tests.compat.cluster_recorder RELEASE PYTHON

The release runs `record` with its own nodes, client and worker, on the interpreter PYTHON, which
must have its libraries. The `cluster_work*` modules have the work. From 0.2.0 on, the cluster has
the release's certificates and configuration files. The archives must never be recorded again.

    n1   was killed, with a snapshot of nearly all the work and a short log after it
    n2   was killed, with all the work in its log and no snapshot
    n3   was stopped halfway, with a snapshot and a log after it, so it lags behind the others
"""

from __future__ import annotations

import asyncio
import json
import os
import shutil
import sys
import tarfile
import tempfile
import time
import traceback
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from importlib import import_module
from pathlib import Path
from typing import Any
from unittest.mock import patch

from coord.client import Client, TaskState
from tests.compat import cluster_work
from tests.compat.cluster_work import DAY_MS, until

CLUSTER = "early"
NODES = ("n1", "n2", "n3")
_CENTURY_DAYS = 36_500


def archive_of(release: str) -> Path:
    """`in_flight.py` has taken the plain names, but it cannot run on the first two releases."""
    suffix = "" if release in {"0.1.0", "0.2.0"} else "-cluster"
    return Path(__file__).with_name("data") / f"{release}{suffix}.tar.xz"


def node_settings(folder: Path, node_id: str, ports: list[int]) -> dict[str, Any]:
    """Return a node's settings. The data has no addresses, so any six ports will do."""
    addresses = [f"127.0.0.1:{port}" for port in ports]
    clients, peers = (dict(zip(NODES, addresses[at::2], strict=True)) for at in (0, 1))
    return {
        "cluster_id": CLUSTER,
        "node_id": node_id,
        "data_dir": str(folder / node_id / "data"),
        "members": ";".join(f"{one}={peers[one]},{clients[one]}" for one in NODES),
        "listen": clients[node_id],
        "peer_listen": peers[node_id],
    }


def _secure(folder: Path, level: int) -> None:
    """Do what `coord init` does, with certificates that are valid on any test machine."""
    authority = import_module("coord.security.authority")
    cluster = import_module(
        "coord.provision.cluster" if level < 9 else "coord.node.provision.cluster"
    )
    create = partial(authority.Authority.create, days=_CENTURY_DAYS)
    nodes = [
        cluster.NodePlan(one, "127.0.0.1", 7400 + at, 7500 + at) for at, one in enumerate(NODES)
    ]
    plan = cluster.ClusterPlan(CLUSTER, tuple(nodes), client_certificates=True)
    with (
        patch.object(authority.Authority, "create", create),
        patch.object(authority, "_EARLIER", authority.dt.timedelta(days=3_650)),
    ):
        cluster.create(folder, plan, _CENTURY_DAYS).certify_user("ann")


async def _start_nodes(folder: Path, level: int, ports: list[int]) -> dict[str, Any]:
    config = import_module("coord.node.config" if level else "coord.config")
    node = import_module("coord.node.node" if level else "coord.node")
    nodes = {}
    for one in NODES:
        settings = node_settings(folder, one, ports) | {"segment_bytes": 1 << 20}
        if one != "n2":
            settings |= {"snapshot_entries": 100, "keep_entries": 100}
        file = folder / one / "coord.toml" if level else None
        nodes[one] = node.Node(config.load_config(settings, file))
    await asyncio.gather(*(one.start() for one in nodes.values()))
    return nodes


async def _fill_until_snapshot(client: Client, address: str) -> None:
    """Write until the node has a snapshot of everything that was written before this call."""
    written = max(one.commit_index for one in (await client.cluster.status()).members)
    while (await client.cluster.node_status(address)).snapshot_index < written:
        await client.kv.put("filler", b"")


async def _digest(client: Client, *node_ids: str) -> str:
    """Return the digest on which these nodes agree."""
    found = await client.cluster.digests()
    (digest,) = {one.digest for one in found if one.node_id in node_ids}
    assert digest
    return digest


async def _start_runs(
    connect: Callable[..., Client], level: int, folder: Path, addresses: list[str]
) -> dict[str, Any]:
    """Start the work that needs no session afterwards. Each module needs a release of its level."""
    from tests.compat import cluster_work_level7

    async with connect() as client:
        facts: dict[str, Any] = await cluster_work_level7.add_users(client, connect)
        facts |= await cluster_work_level7.start_handlers(client)
        if level >= 8:
            from tests.compat import cluster_work_level8

            facts |= await cluster_work_level8.start_program(client, folder, addresses)
    if level >= 11:
        from tests.compat import cluster_work_level11, cluster_work_tools

        async with connect() as client:
            facts |= await cluster_work_level11.park_runs(client)
        facts |= await cluster_work_tools.start(connect, level)
    return facts


async def record(out: Path, level: int, ports: list[int]) -> None:
    """Write the cluster's files and facts.json to `out`."""
    folder, options = out.with_name("live"), dict[str, Any]()
    os.environ["AGENTNODE_WORKSPACE_DIR"] = str(out.with_name("workspaces"))
    if level:
        _secure(folder, level)
        options["credentials"] = folder / "admin.credentials"
    nodes = await _start_nodes(folder, level, ports)
    addresses = [node.config.listen for node in nodes.values()]
    connect = partial(Client, addresses, session_ttl_ms=DAY_MS, timeout_ms=60_000, **options)
    client, facts = connect(), dict[str, Any](level=level)
    cluster_work.outage.add("provider")
    if level:

        async def is_ready() -> bool:
            return (await client.cluster.level()).level == level

        await until(is_ready)
        facts |= await _start_runs(connect, level, folder, addresses)
    await _fill_until_snapshot(client, addresses[2])
    facts |= await cluster_work.start_plain_tasks(client)
    lagging = await _digest(client, *NODES)
    await nodes["n3"].stop()

    facts |= await cluster_work.start_handlers(client, connect(kind="worker"))
    waiter = connect()
    facts |= await cluster_work.store_data(client, waiter)
    if level:
        from tests.compat import cluster_work_level7

        facts |= await cluster_work_level7.hold_tasks_back(client, level)
    if level >= 8:
        from tests.compat import cluster_work_level8

        facts |= await cluster_work_level8.start_handlers(connect(kind="worker"))
        await cluster_work_level8.block_calls(client, waiter)
    assert {one.state for one in await client.tasks.list()} == {one for one in TaskState if one > 0}
    await _fill_until_snapshot(client, addresses[0])
    await client.kv.put("last", b"after the snapshot")
    digest = ""
    while digest != (digest := await _digest(client, "n1", "n2")):  # until no timer interferes
        shutil.rmtree(out, ignore_errors=True)
        shutil.copytree(folder, out)  # what a kill would leave
    facts |= {"digests": {"n1": digest, "n2": digest, "n3": lagging}, "wall_ns": time.time_ns()}
    (out / "facts.json").write_text(json.dumps(facts | {"python": sys.version}))

    root = str(Path(__file__).parents[2])
    ours = [one for name, one in sys.modules.items() if name.startswith(("coord", "agentnode"))]
    files = filter(None, (getattr(one, "__file__", None) for one in ours))
    assert all(file.startswith(root) for file in files), "another build was imported"


async def record_and_exit(out: Path, level: int, ports: list[int]) -> None:
    """End without cleaning up, because the interrupted handlers and calls would never return."""
    try:
        await record(out, level, ports)
    except BaseException:
        traceback.print_exc()
        os._exit(1)
    os._exit(0)


def main(release: str, python: str) -> None:
    from tests.support.old_build import RELEASES, extract
    from tests.support.ports import free_ports

    here = Path(__file__).parent
    with tempfile.TemporaryDirectory() as temporary:
        build = replace(extract(RELEASES[release], Path(temporary)), python=python)
        (there := build.root / "tests/compat").mkdir(parents=True)
        for module in here.glob("cluster_*.py"):
            shutil.copy(module, there)
        out = Path(temporary, "out")
        call = f"record_and_exit(Path({str(out)!r}), {build.level}, {free_ports(6)})"
        build.run("-c", f"from tests.compat.cluster_recorder import *; asyncio.run({call})")
        with tarfile.open(archive_of(release), "x:xz") as archive:
            for path in sorted(out.iterdir()):
                archive.add(path, path.name)


if __name__ == "__main__":
    main(*sys.argv[1:])
