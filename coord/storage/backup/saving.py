"""Writes the parts of a backup to a destination, without blocking the event loop."""

from __future__ import annotations

import asyncio
import re
import secrets
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from concurrent.futures import Executor, ThreadPoolExecutor
from dataclasses import fields
from typing import Final

from coord.pb import backup_pb2 as pb
from coord.storage.backup.ancestry import Ancestry
from coord.storage.backup.destination import SUFFIX, Destination, Upload
from coord.storage.backup.encryption import BackupKey
from coord.storage.backup.errors import BackupError
from coord.storage.backup.format import BackupWriter
from coord.storage.backup.manifest import BackupInfo, Manifest

_CLEANUP_S: Final = 5.0
_NEEDS_KEY: Final = (
    "this cluster's backups are encrypted, but no key was given; pass --key-file, or --unencrypted "
    "to store its data in the clear (in Python, key_file= or unencrypted=True)"
)


def file_name(cluster_id: str, unix_ms: int, tag: str) -> str:
    """Return the name of a backup. The names of one cluster sort by time."""
    stem = re.sub(r"[^\w.-]|^\.", "_", cluster_id, flags=re.ASCII)
    return f"{stem}-{time.strftime('%Y%m%dT%H%M%SZ', time.gmtime(unix_ms // 1000))}-{tag}{SUFFIX}"


async def save(
    parts: AsyncIterator[pb.BackupPart],
    destination: Destination,
    key: BackupKey | None,
    *,
    name: str = "",
    ancestry: Ancestry | None = None,
    before_commit: Callable[[], Awaitable[object]] | None = None,
    thread: Executor | None = None,
    unencrypted: bool = False,
) -> BackupInfo:
    """Write a backup, by default under a unique name. Raises BackupError, or whatever `parts` and
    `before_commit` raise; the destination then has no new file. A given `thread` does the writing,
    and is then shut down. A manifest that needs a key is refused without one, unless `unencrypted`
    is set."""
    file = _File(destination, key, name, ancestry)
    loop = asyncio.get_running_loop()
    # One thread, so that the cleanup follows any write that a cancellation left running.
    thread = thread or ThreadPoolExecutor(1, "coord-backup")
    writing = loop.run_in_executor(thread, lambda: None)
    try:
        async for part in parts:  # each is produced while the previous one is compressed
            if key is None and part.manifest.needs_key and not unencrypted:
                raise BackupError(_NEEDS_KEY)
            await writing
            writing = loop.run_in_executor(thread, file.add, part)
        await writing
        if before_commit is not None:
            await before_commit()
        return await loop.run_in_executor(thread, file.commit)
    finally:
        writing.cancel()
        cleanup = loop.run_in_executor(thread, file.abort)
        thread.shutdown(wait=False)
        await asyncio.wait([cleanup], timeout=_CLEANUP_S)


class _File:
    def __init__(
        self, destination: Destination, key: BackupKey | None, name: str, ancestry: Ancestry | None
    ) -> None:
        self._ancestry = ancestry
        self._destination = destination
        self._key = key
        self._name = name
        self._upload: Upload | None = None
        self._writer: BackupWriter | None = None
        self._info: BackupInfo | None = None

    def add(self, part: pb.BackupPart) -> None:
        writer = self._writer = self._writer or self._open(part.manifest)
        for chunk in part.chunks:
            writer.add_chunk(chunk)
        for value in part.values:
            writer.add_value(value.key, value.stored)
        for item in part.history:
            writer.add_history(item)
        if part.digest:
            writer.finish(part.digest)
            path, key_id = self._destination.path(self._name), self._key.id if self._key else ""
            self._info = BackupInfo(
                path, writer.size, writer.manifest, key_id, writer.missing_values
            )

    def commit(self) -> BackupInfo:
        if self._upload is None or self._info is None:
            raise BackupError("the backup ended early and was discarded; try again")
        self._upload.commit()
        return self._info

    def abort(self) -> None:
        if self._upload is not None:
            self._upload.abort()

    def _open(self, message: pb.BackupManifest) -> BackupWriter:
        values = {field.name: getattr(message, field.name) for field in fields(Manifest)}
        if not message.HasField("max_age_ms"):
            values["max_age_ms"] = None
        manifest = Manifest(**values)
        self._name = self._name or file_name(
            manifest.cluster_id, manifest.created_unix_ms, secrets.token_hex(4)
        )
        self._upload = self._destination.upload(self._name)
        return BackupWriter(self._upload.write, manifest, self._key, self._ancestry)
