"""Detects a call whose data depends on the moment at which its branch gets a permit.

The branches of a fan-out often fill one object, and pass it to their steps. That replays as long as
only outcomes wake a branch. But a branch that waits for a semaphore, a lock, a thread of a pool or
`asyncio.sleep` may continue at another moment in a retry, and its call would have other data."""

from __future__ import annotations

import zlib
from collections.abc import Collection
from typing import Final, NamedTuple

from agentnode.replay.execution.branches import Branch, Branches
from agentnode.replay.journal.call import Call
from agentnode.replay.journal.functions import inner_function
from agentnode.replay.strict.data import ATTRIBUTE
from agentnode.replay.strict.gate import Visit

_REMEMBERED: Final = 256  # values
_BRANCHES_PER_CALL: Final = 4  # that are inspected, on average


class _Use(NamedTuple):
    holder: object  # this keeps its ID in use
    checksum: int
    branch: Branch
    event: int


class Sharing:
    """The mutable values that concurrent branches have given to their calls."""

    def __init__(self, branches: Branches) -> None:
        self._branches = branches
        # The last use of each value, and the last one before it changed.
        self._uses: dict[tuple[int, str], tuple[_Use, _Use | None]] = {}
        self._calls_to_skip = 0

    def unstable_value(self, call: Call, caller: Branch) -> str:
        """Note the data of a call. Return the name of a value that has changed since another branch
        passed it, if the caller has waited meanwhile."""
        data, function, found = call.data, inner_function(call.function), ""
        for (name, value), text in zip(data.values.items(), data.texts, strict=True):
            if name.startswith(ATTRIBUTE):
                holder = getattr(function, "__self__", function)
            elif name in data.images:
                holder = value
            else:
                continue
            checksum = zlib.crc32(text)
            use, key = _Use(holder, checksum, caller, self._branches.events), (id(holder), name)
            last, other = self._uses.pop(key, (use, None))
            other = other if last.checksum == checksum else last
            self._uses[key] = use, other
            if other is not None and _has_waited_since(caller, other):
                found = found or name
        while len(self._uses) > _REMEMBERED:
            del self._uses[next(iter(self._uses))]
        return found

    def call_ended(self, visits: Collection[Visit]) -> None:
        """Note which branches are waiting, now that another may change shared data. `visits` are
        the open calls."""
        self._calls_to_skip -= 1
        if self._calls_to_skip < 0 and self._branches.count >= len(visits):
            self._branches.note_waiting({one.task for one in visits})
            self._calls_to_skip = self._branches.count // _BRANCHES_PER_CALL

    def clear(self) -> None:
        """Free the values, once the handler is sequential again or has ended."""
        self._uses.clear()
        self._calls_to_skip = 0


def _has_waited_since(caller: Branch, use: _Use) -> bool:
    waited = (one for one in caller.lineage() if one.has_waited and one.began_at <= use.event)
    return any(one not in use.branch.lineage() for one in waited)
