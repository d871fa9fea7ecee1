"""Makes backups from a state, and nodes that tests can back up."""

from __future__ import annotations

import asyncio
import io
from collections.abc import AsyncIterator, Iterable, Sequence
from contextlib import asynccontextmanager
from dataclasses import asdict, replace
from pathlib import Path
from typing import Any

from coord.core.base.limits import LIMITS
from coord.core.batch import Batch, Request
from coord.node.codec.commands import decode
from coord.node.codec.kinds import CommandKind
from coord.node.config import ServerConfig
from coord.node.node import Hardware, Node
from coord.node.recovery.verify import verify
from coord.node.runtime.state_copy import StateCopy
from coord.pb import backup_pb2, etcd_rpc_pb2, task_pb2
from coord.storage.backup.directory import Directory
from coord.storage.backup.encryption import BackupKey
from coord.storage.backup.format import BackupReader, BackupWriter
from coord.storage.backup.locations import open_backup
from coord.storage.backup.manifest import QUORUM, BackupInfo, Manifest, Summary
from coord.storage.backup.saving import save
from coord.storage.wal.bootstrap import permit_founding
from tests.support.core_machine import new_machine
from tests.support.ports import free_ports
from tests.support.waiting import eventually

MANIFEST = Manifest("prod", "n1", 7, 8, 12, 1_800_000_000_000, 1_799_999_999_000, QUORUM, 0, "0.3")


def backup_bytes(
    chunks: Iterable[bytes] = (),
    values: Iterable[tuple[bytes, bytes]] = (),
    manifest: Manifest = MANIFEST,
    digest: str = "digest",
) -> bytes:
    """Return a file with valid checksums, whatever it contains."""
    file = io.BytesIO()
    writer = BackupWriter(file.write, manifest)
    for chunk in chunks:
        writer.add_chunk(chunk)
    for value in values:
        writer.add_value(*value)
    writer.finish(digest)
    return file.getvalue()


def reader_of(data: bytes) -> BackupReader:
    return BackupReader(io.BytesIO(data).read, "b")


def verified(path: str | Path, key: BackupKey | None = None) -> Summary:
    with open_backup(path, key) as reader:
        return verify(reader)


class Nodes:
    """Real nodes in this process."""

    def __init__(self, directory: Path, count: int, hardware: Hardware, **settings: Any) -> None:
        ports = free_ports(2 * count)
        members = [
            f"n{i + 1}=127.0.0.1:{ports[count + i]},127.0.0.1:{ports[i]}" for i in range(count)
        ]
        settings = {"bootstrap_wait_ms": 0, **settings}
        self._hardware = hardware
        self.configs = [
            ServerConfig(node_id=f"n{i}", data_dir=directory / f"n{i}", members=members, **settings)
            for i in range(1, count + 1)
        ]
        self.endpoints = [config.listen for config in self.configs]
        self.running: list[Node] = []
        if count and not any(directory.glob("n*/IDENTITY")):
            permit_founding(directory / "n1")

    async def start(self) -> None:
        self.running = [Node(config, self._hardware) for config in self.configs]
        await asyncio.gather(*(node.start() for node in self.running))
        await self.leader()

    async def leader(self) -> Node:
        def leaders() -> list[Node]:
            return [node for node in self.running if node.server.leadership.is_leader]

        await eventually(leaders, what="a node leads")
        return leaders()[0]

    async def stop(self, *nodes: Node) -> None:
        """Stop these nodes, by default all."""
        stopped = nodes or tuple(self.running)
        self.running = [node for node in self.running if node not in stopped]
        await asyncio.gather(*(node.stop() for node in stopped))


@asynccontextmanager
async def real_nodes(
    directory: Path, count: int, hardware: Hardware | None = None, **settings: Any
) -> AsyncIterator[Nodes]:
    settings = {"transfer_timeout_ms": 500, "shutdown_grace_ms": 100, **settings}
    nodes = Nodes(directory, count, hardware or Hardware(), **settings)
    try:
        await nodes.start()
        yield nodes
    finally:
        await nodes.stop()


async def backup_of_tasks(
    directory: Path, payloads: Iterable[bytes], level: int = 8, key: BackupKey | None = None
) -> BackupInfo:
    """Back up a state with these tasks in queue "q", and the key "k"."""
    machine = new_machine(replace(LIMITS, min_referenced_bytes=1_024), level)
    submit = task_pb2.SubmitRequest(tasks=[{"queue": "q", "payload": one} for one in payloads])
    put = etcd_rpc_pb2.PutRequest(key=b"k", value=b"v")
    requests = [
        Request(decode(kind, message.SerializeToString()))
        for kind, message in ((CommandKind.SUBMIT_TASKS, submit), (CommandKind.KV_PUT, put))
    ]
    applied = machine.apply(Batch(1_000, MANIFEST.state_unix_ms, requests))
    values = {ref.key: stored for ref, stored in applied.values}

    async def read(keys: Sequence[bytes]) -> list[bytes]:
        return [values[key] for key in keys]

    async def parts() -> AsyncIterator[backup_pb2.BackupPart]:
        manifest = replace(MANIFEST, revision=machine.revision, level=level)
        yield backup_pb2.BackupPart(manifest=asdict(manifest))
        async for part in StateCopy(machine.state).parts(read):
            yield part

    return await save(parts(), Directory(directory), key)
