"""The control of a node's disk and clocks through a file in the node's folder, replaced as a whole.

The node reads the file continuously and answers with the number that it has seen, so the harness
knows from which moment a fault is active. The file outlives the process: a disk that was full is
still full after a restart. A third file lists the effects of a faulty disk on its node, and
outlives the process too.
"""

from __future__ import annotations

import json
import os
from dataclasses import asdict, dataclass
from pathlib import Path

from coord.common.atomic_files import replacing

FAULTS, SEEN, NOTES = "faults.json", "faults.seen", "faults.notes"
NORMAL_PERMILLE = 1_000


@dataclass(frozen=True, slots=True)
class MachineFaults:
    """The faults of a node's disk and clocks.

    `power_cut_permille`: during the next sync of a file, this share of the unsynced data reaches
    the disk, and then the process is killed. None means no power cut. `monotonic_ahead_ms` only
    grows, because a monotonic clock does not go back. `*_permille`: the rate of a clock; 1000 is
    the right one.
    """

    sync_delay_ms: int = 0
    sync_fails: bool = False
    disk_full: bool = False
    stalled_store: str = ""  # "log", "values", "snapshots" or "history"
    full_store: str = ""
    replaying: bool = False  # the node stores entries, but applies none
    power_cut_permille: int | None = None
    dies_in_store: str = ""  # during the next "write" or "delete" of values
    monotonic_ahead_ms: int = 0
    monotonic_permille: int = NORMAL_PERMILLE
    wall_ahead_ms: int = 0
    wall_permille: int = NORMAL_PERMILLE


def write_faults(folder: Path, number: int, faults: MachineFaults) -> None:
    """Write the faults for the node of this folder. `number` grows with every change."""
    _replace(folder / FAULTS, json.dumps({"number": number, **asdict(faults)}))


def read_faults(folder: Path) -> tuple[int, MachineFaults]:
    """Return the latest faults, or no faults if none were ever written."""
    try:
        values = json.loads((folder / FAULTS).read_text(encoding="utf-8"))
    except FileNotFoundError:
        return 0, MachineFaults()
    number = int(values.pop("number"))
    return number, MachineFaults(**values)


def write_seen(folder: Path, number: int) -> None:
    """Answer that these faults are active now."""
    _replace(folder / SEEN, str(number))


def read_seen(folder: Path) -> int:
    try:
        return int((folder / SEEN).read_text(encoding="utf-8"))
    except FileNotFoundError:
        return 0


def add_note(folder: Path, note: str) -> None:
    """Note an effect on the node's disk. The note survives whatever happens to the process next."""
    descriptor = os.open(folder / NOTES, os.O_WRONLY | os.O_CREAT | os.O_APPEND | os.O_CLOEXEC)
    try:
        os.write(descriptor, f"{note}\n".encode())
    finally:
        os.close(descriptor)


def read_notes(folder: Path) -> list[str]:
    try:
        return (folder / NOTES).read_text(encoding="utf-8").splitlines()
    except FileNotFoundError:
        return []


def _replace(path: Path, text: str) -> None:
    with replacing(path) as file:
        file.write(text.encode())
