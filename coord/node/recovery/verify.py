"""Loads the state in a backup, and checks that it is the state that was backed up."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

from coord.core.base.levels import HIGHEST_LEVEL
from coord.core.base.values import Ref, key_of
from coord.core.machine import Machine
from coord.core.workflows.state.tables import flow_tables
from coord.node.codec.errors import ValueDamagedError
from coord.node.codec.snapshot import decode_snapshot
from coord.node.codec.values import OnRefs, each_ref, plain_of
from coord.node.history.archive import ArchiveReader
from coord.node.history.records import DamagedError
from coord.node.runtime.gc import building
from coord.storage.backup.errors import BackupError, DamagedBackupError, NewerBackupError
from coord.storage.backup.format import BackupReader
from coord.storage.backup.manifest import Summary


def check_level(reader: BackupReader) -> None:
    """Raise NewerBackupError if this build cannot load the state in a backup."""
    manifest = reader.manifest
    if manifest.level > HIGHEST_LEVEL:
        raise NewerBackupError(
            reader.name,
            f"coord {manifest.version} wrote it at feature level {manifest.level}, and this build "
            f"supports levels up to {HIGHEST_LEVEL}",
        )


def load_state(reader: BackupReader, on_refs: OnRefs | None = None) -> Machine:
    """Return the state in a backup. Raises BackupError."""
    check_level(reader)
    try:
        machine = Machine.from_rows(decode_snapshot(reader.chunks(), on_refs))
    except BackupError, MemoryError, OSError:
        raise
    except Exception as error:  # rows of any shape can have valid checksums
        raise DamagedBackupError(reader.name, f"its state cannot be loaded: {error}") from error
    manifest = reader.manifest
    if (machine.revision, machine.state.level) != (manifest.revision, manifest.level):
        raise DamagedBackupError(reader.name, "its state is not the one that its manifest names")
    return machine


def checked_values(reader: BackupReader, refs: set[Ref]) -> Iterator[tuple[bytes, bytes]]:
    """Yield the key and the stored form of each value, after checking its content. `refs` are the
    references that `load_state` reported. Raises BackupError unless each has exactly one value."""
    wanted = {ref.key: ref for ref in refs}
    for key, stored in reader.values():
        ref = wanted.pop(key, None)
        if ref is None:
            raise DamagedBackupError(reader.name, f"value {key[:8].hex()} belongs to nothing")
        if not stored:  # the cluster had lost it
            continue
        try:
            is_intact = key_of(plain_of(ref, stored)) == key
        except ValueDamagedError:
            is_intact = False
        if not is_intact:
            raise DamagedBackupError(reader.name, f"value {key[:8].hex()} does not match its hash")
        yield key, stored
    if wanted:
        raise DamagedBackupError(
            reader.name, f"it lacks {len(wanted)} of the values that its state refers to"
        )


def checked_history(
    reader: BackupReader, refs: set[Ref], directory: Path | None = None
) -> Iterator[tuple[bytes, bytes]]:
    """Check the run history, and yield the values that only it refers to. With a `directory`, write
    its records there. Raises BackupError, or OSError if that fails."""
    archive = ArchiveReader(reader.manifest.revision, {ref.key for ref in refs})
    try:
        yield from archive.read(reader.history(), directory)
    except DamagedError as error:
        raise DamagedBackupError(reader.name, f"its run history is invalid: {error}") from error
    reader.history_runs = archive.runs
    reader.missing_values += archive.missing_values


def verify(reader: BackupReader) -> Summary:
    """Read a whole backup, and check its values, its history and the digest of its state. Raises
    BackupError."""
    refs: set[Ref] = set()
    machine = load_state(reader, on_refs=each_ref(refs.add))
    for _ in checked_values(reader, refs):
        pass
    for _ in checked_history(reader, refs):
        pass
    summary = reader.finish()
    digest = machine.digest()
    if digest != summary.digest and _former_digest(machine) != summary.digest:
        raise DamagedBackupError(
            reader.name, f"its state has digest {digest}, but the source had {summary.digest}"
        )
    return summary


def _former_digest(machine: Machine) -> str:
    """Reads stored data: the digest in some offline backups, which was computed with the kinds of
    workflow jobs as plain numbers. Changes `machine`."""
    left = flow_tables(machine.state).left
    for key in list(left):
        left.insert(key, tuple([job._replace(kind=int(job.kind)) for job in left.remove(key)]))
    return machine.digest()


def verify_once(reader: BackupReader) -> Summary:
    """Do the same as `verify`, but faster, in a process that then exits: the state's memory is
    never freed."""
    with building():
        return verify(reader)
