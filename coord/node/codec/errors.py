"""The errors that decoding can raise. This package raises no others, whatever the bytes are."""

from __future__ import annotations

from coord.core.base.refusal import Rejected


class CodecError(Exception):
    """The base class: bytes could not be decoded, and nothing was changed."""


class DecodeError(CodecError):
    """A request, or an envelope around requests, does not have the required shape. Definite.

    If it came from a client, its call is refused. If it came from the log, the entry is damaged and
    the node must stop."""


class TooManyPartsError(DecodeError):
    """A request has more parts than are allowed, and was not decoded. Definite."""

    def __init__(self, refusal: Rejected) -> None:
        super().__init__(refusal.message)
        self.refusal = refusal


class UnknownCommandError(CodecError):
    """A log entry was written by a newer version of the program. The node must stop: if it skipped
    the entry, its state would diverge from the others."""


class SnapshotDamagedError(CodecError):
    """A snapshot is truncated, changed or out of order. No part of it may be used."""


class ValueDamagedError(CodecError):
    """A stored form does not hold the bytes that its reference describes."""


class UnreadableValueError(CodecError):
    """A `Read` cannot get the bytes of a value. With `lost`, no node has them. Otherwise a later
    attempt may succeed."""

    def __init__(self, message: str, *, lost: bool) -> None:
        super().__init__(message)
        self.lost = lost
