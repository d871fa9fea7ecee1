"""Where a scheduled backup or a piece of the log lies in the history of its cluster.

Copies of one disk have the same series, and can reach the same terms and indexes. So each leader
draws a random *branch* ID, commits it to the log, and puts it into the names of its files. A later
leader records the index at which that branch ended. Files that name no branch have the
branch "". See docs/internals/restore.md."""

from __future__ import annotations

import re
import secrets
from collections.abc import Mapping, Sequence
from dataclasses import field
from typing import Any, Final

from coord.common.records import NamedTuple, dataclass

BRANCH_DIGITS: Final = 16
_SCHEDULED: Final = re.compile(
    rf"\d{{8}}T\d{{6}}Z-scheduled-([0-9a-f]+)(?:\.(\d{{{BRANCH_DIGITS}}}))?(\.[\d-]+)?\.\w+$"
)


def new_branch() -> str:
    """Return a branch ID. It has only digits, because it is part of a number in file names."""
    lowest = 10 ** (BRANCH_DIGITS - 1)
    return str(lowest + secrets.randbelow(9 * lowest))


def series_of(name: str) -> str:
    """Return the ID of the series to which a backup or a piece of its log belongs, or ""."""
    found = _SCHEDULED.search(name)
    return found[1] if found else ""


def branch_of(backup_name: str) -> str:
    """Return the branch that wrote a scheduled backup."""
    found = _SCHEDULED.search(backup_name)
    return (found[2] or "") if found else ""


class Position(NamedTuple):
    """The file `name`, which `branch` wrote, and whose last entry has the index `last`."""

    last: int
    branch: str
    name: str


@dataclass(frozen=True, slots=True)
class Ancestry:
    """The history that led to a branch. The header of each of its files has it.

    Attributes:
        branch: The branch itself.
        ended: The last index of each recent earlier branch.
        floor: An unknown branch counts as an earlier one up to this index, because `ended` is
            limited to the recent ones.
        replaces: In the backups of a restored cluster, how far the other clusters had got when it
            stored its first one: an index for each "SERIES.BRANCH". None if that is not recorded.
    """

    branch: str = ""
    ended: Mapping[str, int] = field(default_factory=dict)
    floor: int = 0
    replaces: Mapping[str, int] | None = None

    def includes(self, file: Position) -> bool:
        """Return whether a file of the same series holds a part of this history."""
        return file.branch == self.branch or file.last <= self.ended.get(file.branch, self.floor)

    def next_floor(self, files: Sequence[Position], kept: int, *, is_complete: bool) -> int:
        """Return the lowest floor with which the last `kept` of `ended` still include this
        history's part of `files`. A higher one would hide a copy of an old disk. Unless
        `is_complete`, the series may have more files."""
        recent = list(self.ended)[-kept:]
        needed = [one.last for one in files if self.includes(one) and one.branch not in recent]
        if not is_complete:
            needed += [self.floor, *list(self.ended.values())[:-kept]]
        foreign = [one.last - 1 for one in files if not self.includes(one)]
        return max(0, min([max(needed, default=0), *foreign]))

    def to_object(self) -> dict[str, Any]:
        replaces = None if self.replaces is None else dict(self.replaces)
        ended = dict(self.ended)
        return {"branch": self.branch, "ended": ended, "floor": self.floor, "replaces": replaces}


def parse_ancestry(values: object) -> Ancestry:
    """Return the result of `Ancestry.to_object` as an Ancestry. Raises ValueError."""
    if type(values) is dict:
        branch, ended = values.get("branch", ""), values.get("ended", {})
        floor, replaces = values.get("floor", 0), values.get("replaces")
        has_indexes = _are_indexes(ended) and (replaces is None or _are_indexes(replaces))
        if type(branch) is str and type(floor) is int and has_indexes:
            return Ancestry(branch, ended, floor, replaces)
    raise ValueError("field ancestry is invalid")


def _are_indexes(values: object) -> bool:
    return type(values) is dict and all(type(one) is int for one in values.values())
