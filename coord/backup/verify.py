"""Loads the state in a backup, and checks that it is the state that was backed up."""

from __future__ import annotations

from collections.abc import Iterable

from coord.backup.errors import BackupError, DamagedBackupError, NewerBackupError
from coord.backup.format import BackupReader
from coord.backup.manifest import Summary
from coord.codec.snapshot import decode_snapshot
from coord.core.base.levels import HIGHEST_LEVEL
from coord.core.machine import Machine
from coord.runtime.gc import building


def check_level(reader: BackupReader) -> None:
    """Raise NewerBackupError if this build cannot load the state in a backup."""
    manifest = reader.manifest
    if manifest.level > HIGHEST_LEVEL:
        raise NewerBackupError(
            reader.name,
            f"coord {manifest.version} wrote it at feature level {manifest.level}, and this build "
            f"supports levels up to {HIGHEST_LEVEL}",
        )


def load_state(reader: BackupReader, chunks: Iterable[bytes] | None = None) -> Machine:
    """Return the state in a backup. `chunks` replaces `reader.chunks()` for a caller that also
    copies them. Raises BackupError."""
    check_level(reader)
    try:
        with building():
            machine = Machine.from_rows(decode_snapshot(chunks or reader.chunks()))
    except (BackupError, MemoryError, OSError):
        raise
    except Exception as error:  # rows of any shape can have valid checksums
        raise DamagedBackupError(reader.name, f"its state cannot be loaded: {error}") from error
    manifest = reader.manifest
    if (machine.revision, machine.state.level) != (manifest.revision, manifest.level):
        raise DamagedBackupError(reader.name, "its state is not the one that its manifest names")
    return machine


def verify(reader: BackupReader) -> Summary:
    """Read a whole backup, load its state and compare the digest. Raises BackupError."""
    machine = load_state(reader)
    summary = reader.finish()
    digest = machine.digest()
    if digest != summary.digest:
        raise DamagedBackupError(
            reader.name, f"its state has digest {digest}, but the source had {summary.digest}"
        )
    return summary
