"""Hints and marks: what the journal records about a call besides its identity. The fields are
described as a legacy journal has them; `agentnode.replay.strict.records` has the current form.

Unlike hints, marks never select an entry, and most entries have none. A call without a key has them
in its entry's key, after the last hint.
The entry's own `marks` field has what the key cannot hold: the hints and marks of a call with a
key, and what is known only when a step ends."""

from __future__ import annotations

import binascii
import functools
import hashlib
import re
import zlib
from datetime import date, time, timedelta
from decimal import Decimal
from enum import Enum
from pathlib import PurePath
from typing import Final, NamedTuple
from uuid import UUID

from agentnode.replay.journal.lease_paths import portable

SEPARATOR: Final = "."
SCALARS: Final = (bool, int, float, Enum, UUID, Decimal, date, time, timedelta, PurePath)

# ---- flags
PAID: Final = "p"  # the step recorded a model call or a charge
ATOMIC: Final = "a"  # see `agentnode.handler.atomic`
UNNAMED: Final = "u"  # the handler's code did not name the function, so its absence proves nothing
PROGRAM_STAMP: Final = "~"  # precedes the version of Python, wherever `code` is set


class Hints(NamedTuple):
    """The hints of one call.

    `site` lists the user's frames, outermost first. `branch` stands for the asyncio task or thread.
    `function` stands for the function's code, and `state` for its bound object and captured values.
    `cleanup` is "x" if an exception was being handled. `marks` is the text of its `Marks`."""

    site: str = ""
    branch: str = ""
    function: str = ""
    state: str = ""
    cleanup: str = ""
    marks: str = ""


def digest(text: str, chars: int = 6) -> str:
    """Return a short hash of the text, in the base64 alphabet."""
    found = hashlib.blake2b(portable(text).encode("utf-8", "replace"), digest_size=12).digest()
    return binascii.b2a_base64(found)[:chars].decode()


class Marks(NamedTuple):
    """The marks of one call."""

    order: str = ""  # its number among concurrent calls, which may finish in any order
    scope: str = ""  # stands for the enclosing step
    checkpoint: str = ""  # stands for the checkpoint at its start
    # Of the steps without a key, only the first after a deploy has the next two. For their meaning
    # in a strict journal, see `agentnode.replay.strict.edits`.
    source: str = ""  # stands for the handler's file
    code: str = ""  # stands for the handler's bytecode
    flags: str = ""
    # Stands for a closure's captured values, or see `Call.target`. In a strict journal, it is the
    # shortcut that `agentnode.replay.strict.lists` describes.
    values: str = ""
    place: str = ""  # stands for its place in the code
    arguments: str = ""  # of a paid step: a short digest of each
    function: str = ""  # the function's name, for a call with a key

    def __str__(self) -> str:
        return SEPARATOR.join(("", *self)).rstrip(SEPARATOR)

    @property
    def program_stamp(self) -> str:
        return _stamp_after(PROGRAM_STAMP, self.flags)


@functools.lru_cache(256)
def _stamp_after(flag: str, flags: str) -> str:
    return re.split("[^0-9A-F]", flags.partition(flag)[2])[0]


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


@functools.lru_cache(256)
def scope_in(hints: Hints) -> str:
    """Return the `scope_mark` of a recorded call."""
    return marks_in(hints.marks).scope


def checkpoint_mark(checkpoint: bytes) -> str:
    """Return the mark for the calls that follow a checkpoint."""
    return f"{zlib.crc32(checkpoint):x}" if checkpoint else ""
