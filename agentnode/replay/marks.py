"""Marks: what the journal records about a call, so that a replay can be checked against it.

Unlike hints, marks never select an entry, and most entries have none. A call without a key has them
in its entry's key, after the last hint, where older workers preserve them without knowing them.
The entry's own `marks` field has what the key cannot hold: the hints and marks of a call with a
key, and what is known only when a step ends."""

from __future__ import annotations

import functools
import zlib
from typing import Final, NamedTuple

from agentnode.replay.hints import Hints, digest

SEPARATOR: Final = "."

# ---- flags
PAID: Final = "p"  # the step recorded a model call or a charge
ATOMIC: Final = "a"  # see `agentnode.handler.atomic`
UNNAMED: Final = "u"  # the handler's code did not name the function, so its absence proves nothing
AFTER_SAVE: Final = "s"  # the call follows the line that saved its checkpoint
IN_LOOP: Final = "l"  # set together with AFTER_SAVE


class Marks(NamedTuple):
    """The marks of one call."""

    order: str = ""  # its number among concurrent calls, which may finish in any order
    scope: str = ""  # stands for the enclosing step
    checkpoint: str = ""  # stands for the checkpoint at its start
    # Of the steps without a key, only the first after a deploy has the next two.
    source: str = ""  # stands for the handler's file
    code: str = ""  # see `Program.mark`
    flags: str = ""
    values: str = ""  # stands for a closure's captured values, or see `Call.target`
    place: str = ""  # see `Code.place_of` for a lambda, and otherwise `Code.target_of`
    arguments: str = ""  # of a paid step: see `argument_marks`
    function: str = ""  # the function's name, for a call with a key

    def __str__(self) -> str:
        return SEPARATOR.join(("", *self)).rstrip(SEPARATOR)


@functools.lru_cache(64)
def marks_in(text: str) -> Marks:
    """Return the marks that `str` has written."""
    return Marks(*text.split(SEPARATOR, len(Marks._fields))[1:])


def hints_text(hints: Hints) -> str:
    """Return hints with their marks as they are stored."""
    return ";".join(hints[:-1]) + hints.marks


def hints_in(text: str) -> Hints:
    """Return the hints that `hints_text` has written."""
    hints, separator, marks = text.partition(SEPARATOR)
    return Hints(*hints.split(";")[:5])._replace(marks=separator + marks)


def scope_mark(inside: str) -> str:
    """Return the mark for the calls inside a step, or "" for the handler's own calls."""
    return inside and digest(inside)


def checkpoint_mark(checkpoint: bytes) -> str:
    """Return the mark for the calls that follow a checkpoint."""
    return f"{zlib.crc32(checkpoint):x}" if checkpoint else ""
