"""Backup files made directly from a state machine, and their restore."""

from __future__ import annotations

import time
from collections.abc import Iterable, Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any

from coord.cli.cluster.restore import node_in
from coord.core.machine import Machine
from coord.node.codec.snapshot import SnapshotEncoder
from coord.node.recovery.backups import restore_file
from coord.storage.backup.encryption import BackupKey
from coord.storage.backup.format import BackupWriter
from coord.storage.backup.manifest import QUORUM, Manifest
from tests.support.disk_nodes import DiskNodes


def chunks_of(machine: Machine) -> list[bytes]:
    return list(iter(SnapshotEncoder(machine.freeze()).next_chunk, None))


def write_backup(
    path: Path,
    machine: Machine,
    *,
    key: BackupKey | None = None,
    chunks: Iterable[bytes] | None = None,
    values: Mapping[bytes, bytes] | None = None,
    **changes: Any,
) -> Path:
    """Write a backup of cluster "coord". `changes` are fields of the manifest."""
    state, now_ms = machine.state, int(time.time() * 1000)
    manifest = Manifest(
        "coord", "n1", state.revision, state.level, 1, now_ms, state.wall_ms, QUORUM, 0, "test"
    )
    with path.open("xb") as file:
        writer = BackupWriter(file.write, replace(manifest, **changes), key)
        for chunk in chunks_of(machine) if chunks is None else chunks:
            writer.add_chunk(chunk)
        for value in (values or {}).items():
            writer.add_value(*value)
        writer.finish(machine.digest())
    return path


def restore_into(nodes: DiskNodes, file: Path | str, *node_ids: str) -> None:
    """Restore stopped nodes. Whatever their directories held is deleted first."""
    for node_id in node_ids or nodes.ids:
        nodes.lose_disk(node_id)
        restore_file(str(file), None, node_in(nodes.file(node_id))[1])
