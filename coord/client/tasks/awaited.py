"""The wording of what a run waits for, in the dashboard and `coord task list`. Not public API."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, NamedTuple

from coord.pb.task_pb2 import Awaited

_WAITS: Final = {
    "pause": "paused",
    "queue": "paused queue",
    "key": "concurrency key",
    "message": "a message in",
    "board": "board key",
    "worker": "a worker",
    "reply": "a reply from",
    "timer": "a timer",
    "retry": "its next attempt",
    "hold": "cluster on hold",
    "cleanup": "an earlier run's cleanup",
    "exit": "the end of its run",
}


class Wait(NamedTuple):
    """What a run waits for. `child` is the descendant through which it does so."""

    what: str
    name: str
    child: Awaited | None


def wait_of(chain: Sequence[Awaited]) -> Wait | None:
    """Return the end of a chain. `what` is empty if that is a child that is at work."""
    if not chain:
        return None
    last = chain[-1]
    if last.task_id:
        return Wait("", "", last)
    what = _WAITS.get(last.kind, last.kind)
    return Wait(
        what if last.name else what.removesuffix(" from"),
        last.name,
        chain[-2] if len(chain) > 1 else None,
    )


def wait_text(chain: Sequence[Awaited]) -> str:
    """Return `wait_of` as one phrase, such as "approval refund in child pay"."""
    what, name, child = wait_of(chain) or ("", "", None)
    own = f"{what} {name}" if name else what
    inside = "" if child is None else f"child {child.name or child.task_id}"
    return " in ".join(filter(None, [own, inside]))
