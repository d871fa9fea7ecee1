"""Faults, the points at which they can strike, and schedules as text.

A *spot* is something that one task does, such as "the second `pay` task starts step `charge`". A
*point* is one visit to a spot. A fault names its point in this way, and not by its position in the
run, so it keeps its meaning when another fault is removed or unrelated work changes its order.
"""

from __future__ import annotations

import re
import zlib
from enum import StrEnum
from typing import Final, NamedTuple


class Kind(StrEnum):
    """The kinds of faults, by the names that `without=` takes."""

    CRASH = "crash"
    FREEZE = "freeze"
    LOST_REPLY = "lost_reply"
    LEADER = "leader"
    FAIL = "fail"
    SLOW = "slow"
    REORDER = "reorder"
    DELAY = "delay"
    DATE = "date"
    DEPLOY = "deploy"
    KEEP_ALIVE = "keep_alive"


class Form(NamedTuple):
    """A kind of fault with its parameter. `size` is in seconds for `slow` and `delay`, the time of
    midnight in milliseconds for `date`, and one of the constants below for the others."""

    kind: Kind
    size: int = 0


# A frozen worker wakes when its successor reaches the same spot, or when the nth handler ends,
# counted from its successor.
WAKE_ALONGSIDE: Final = 0
WAKE_AFTER_SUCCESSOR: Final = 1
DEPLOY_GRACEFULLY: Final = 0
DEPLOY_BY_KILL: Final = 1

Forms = tuple[Form, ...]

CRASH: Final[Forms] = (Form(Kind.CRASH),)
FREEZE: Final[Forms] = Form(Kind.FREEZE, WAKE_AFTER_SUCCESSOR), Form(Kind.FREEZE, WAKE_ALONGSIDE)
FAIL: Final[Forms] = (Form(Kind.FAIL),)
SLOW: Final[Forms] = Form(Kind.SLOW, 5), Form(Kind.SLOW, 65)
REORDER: Final[Forms] = (Form(Kind.REORDER),)
# Together, the short outages of one schedule stay below the 10 s for which a client retries.
DELAY: Final[Forms] = (Form(Kind.DELAY, 3),)
LONG_DELAY: Final[Forms] = (Form(Kind.DELAY, 40),)
# A signal or decision waits until a timeout has woken a handler, or for 31 days.
PAST_TIMEOUT: Final = Form(Kind.DELAY, 31 * 86_400)
OUTAGE: Final[Forms] = Form(Kind.LOST_REPLY, 2), Form(Kind.LEADER, 3)
DEPLOY: Final[Forms] = Form(Kind.DEPLOY, DEPLOY_BY_KILL), Form(Kind.DEPLOY, DEPLOY_GRACEFULLY)


class Point(NamedTuple):
    """A point that a run has passed. `action` is the spot without its task, which all tasks of a
    type share. `forms` are the faults that can strike there."""

    spot: str
    visit: int
    action: str
    forms: Forms
    at_ms: int


class Fault(NamedTuple):
    """A fault at a point. A `date` or `keep_alive` fault has no point."""

    form: Form
    spot: str = ""
    visit: int = 0

    def __str__(self) -> str:
        place = f"@{self.spot}.{self.visit}" if self.spot else ""
        return f"{self.form.kind}{f':{self.form.size}' if self.form.size else ''}{place}"


Schedule = tuple[Fault, ...]

KEEP_ALIVE: Final = Fault(Form(Kind.KEEP_ALIVE))  # it lasts for the whole run

_FAULT: Final = re.compile(rf"({'|'.join(Kind)})(?::(\d{{1,9}}))?(?:@([0-9a-f]{{8}})\.(\d+))?")


def spot_of(actor: str, action: str) -> str:
    """Return a short name that is the same in every process."""
    return f"{zlib.crc32(f'{actor} {action}'.encode(errors='replace')):08x}"


def as_text(seed: int, schedule: Schedule) -> str:
    """Return the `seed` of `explore` that runs this schedule."""
    return " ".join(map(str, (seed, *schedule)))


def from_text(text: str) -> tuple[int, Schedule]:
    """Undo `as_text`. Raises ValueError for any other text."""
    seed, *words = text.split() or [""]
    found = [one for word in words if (one := _FAULT.fullmatch(word))]
    is_placed = all(bool(one[3]) != (one[1] in (Kind.DATE, Kind.KEEP_ALIVE)) for one in found)
    if not re.fullmatch(r"-?\d+", seed) or len(found) < len(words) or not is_placed:
        raise ValueError(f"seed must be a number, or the text that a failure shows, not {text!r}")
    return int(seed), tuple(
        Fault(Form(Kind(one[1]), int(one[2] or 0)), one[3] or "", int(one[4] or 0)) for one in found
    )
