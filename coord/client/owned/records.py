"""The record of owners. It is the last message of a topic, because workers and submitters may both
publish, and a topic belongs to a namespace."""

from __future__ import annotations

import json
from collections.abc import Sequence
from contextlib import suppress
from typing import Final, NamedTuple

lazy from coord.client import Client, NotFoundError, OffsetError, PermissionDeniedError

TOPIC: Final = "coord/owners"
HOLD: Final = "hold"
_MAX_OWNERS: Final = 2_000


class Owner(NamedTuple):
    """A function that uses, or has used, the stored data `name`.

    `module`, `body` and `siblings` help to recognize its application after an edit. They are empty
    if the owner is not recorded, and was only inferred from the data."""

    kind: str
    scope: str  # a subscription's topic, or a webhook's provider
    name: str
    function: str
    queue: str
    module: str = ""
    body: str = ""  # a digest of the function's code, which only workers of 0.9.0 compare
    siblings: str = ""  # digests of some other tasks' names, separated by spaces
    settings: str = ""  # a digest of a schedule's timing and arguments
    is_explicit: bool = False  # the declaration passes `name`, which 0.9.0 did not require
    is_dropped: bool = False  # the application's latest code no longer declares it


def hold_of(kind: str, scope: str, function: str, queue: str, reason: str) -> Owner:
    """Return the entry which says why a declaration is held back. The reason is its `name`."""
    return Owner(HOLD, f"{kind}:{scope}", reason, function, queue)


class Record(NamedTuple):
    """The owners, oldest first, and the offset of their message."""

    owners: Sequence[Owner] = ()
    offset: int = 0


async def read_record(client: Client) -> Record | None:
    """Return the record, or None if this client cannot have one. Raises CoordError."""
    while True:
        try:
            offset = (await client.topics.get(TOPIC)).last_offset
            messages = (await client.topics.read(TOPIC, offset, limit=1)).messages if offset else []
        except OffsetError:
            if not (await client.topics.get(TOPIC)).messages:
                return Record((), offset)
        except NotFoundError:
            return Record()
        except PermissionDeniedError:
            return None
        else:
            return Record(_owners_in(messages[0].value) if messages else (), offset)


def _owners_in(value: bytes) -> Sequence[Owner]:
    """An unreadable record counts as empty: every declaration finds its data by its name."""
    with suppress(ValueError, TypeError, LookupError, RecursionError):
        owners = [Owner(*row[: len(Owner._fields)]) for row in json.loads(value)["owners"]]
        if all(isinstance(text, str) for one in owners for text in one[:-2]):
            return owners
    return ()


async def write_record(client: Client, record: Record) -> None:
    """Replace the record at `record.offset`. Raises CoordError, with the reason OFFSET_MISMATCH if
    another process has replaced it."""
    owners = list(record.owners)
    if (excess := len(owners) - _MAX_OWNERS) > 0:
        # For the other entries, the record may be the only link from a function to its data.
        evicted = set(sorted(owners, key=lambda one: not one.is_explicit)[:excess])
        owners = [one for one in owners if one not in evicted]
    if not record.offset:
        await client.topics.create(TOPIC, max_age_ms=0, max_messages=1)
    await client.topics.publish(TOPIC, {"owners": owners}, expected_offset=record.offset)
