"""What a backup says about itself."""

from __future__ import annotations

import json
from dataclasses import MISSING, asdict, field, fields
from typing import Any, Final, TypeVar

from coord.common.records import dataclass

QUORUM: Final = "quorum"
DIRECTORY: Final = "directory"
LOG: Final = "log"  # the source of a piece of the log, which is no backup by itself

_TYPES: Final = {"str": (str,), "int": (int,), "int | None": (int, type(None))}
_MAX_NUMBER: Final = 1 << 64


@dataclass(frozen=True, slots=True)
class Manifest:
    """The description at the start of a backup. It can be read without the encryption key.

    Attributes:
        cluster_id: The name of the cluster.
        node_id: The node whose state was copied.
        revision: The revision of that state.
        level: Its feature level.
        applied_index: The index of the last log entry that it includes.
        created_unix_ms: When the backup began.
        state_unix_ms: When that last entry was written, or 0 if there is none.
        source: "quorum" if a majority confirmed that the state was current, "survivor" for a
            running node without that confirmation, or "directory" for a stopped node.
        max_age_ms: The state includes every write that was acknowledged at least this long before
            the backup began. None if that is unknown.
        version: The version of coord that produced the state.
        voters: The voting members, each as "ID=PEER_ADDRESS,CLIENT_ADDRESS", separated by ";".
            Empty if they are unknown.
    """

    cluster_id: str
    node_id: str
    revision: int
    level: int
    applied_index: int
    created_unix_ms: int
    state_unix_ms: int
    source: str
    max_age_ms: int | None
    version: str
    voters: str = ""


@dataclass(frozen=True, slots=True)
class BackupInfo:
    """A stored backup: its path or URL, its size and its manifest. `key_id` names the key that
    encrypts it, and is empty if it is not encrypted. `missing_values` counts the large values that
    it omits. Only reading the whole file reveals that, so it is None in a listing."""

    path: str
    bytes: int
    manifest: Manifest
    key_id: str
    missing_values: int | None = field(default=None, compare=False)


@dataclass(frozen=True, slots=True)
class Summary:
    """The last record of a backup. `digest` is the state digest that the source computed."""

    digest: str
    chunks: int
    values: int


Described = TypeVar("Described", Manifest, Summary)


def to_json(described: Manifest | Summary, **more: object) -> bytes:
    return json.dumps({**asdict(described), **more}, separators=(",", ":")).encode()


def parse_object(data: bytes) -> dict[str, Any]:
    """Return a JSON object. Raises ValueError."""
    try:
        values = json.loads(data)
    except RecursionError:
        raise ValueError("it is nested too deeply") from None
    if type(values) is not dict:
        raise ValueError("it is not a JSON object")
    return values


def from_object(kind: type[Described], values: dict[str, Any]) -> Described:
    """Return a manifest or a summary, ignoring fields that later builds add. Raises ValueError."""
    known: dict[str, Any] = {}
    for one in fields(kind):
        value = known[one.name] = values.get(
            one.name, None if one.default is MISSING else one.default
        )
        is_in_range = not isinstance(value, int) or 0 <= value < _MAX_NUMBER
        if type(value) not in _TYPES[str(one.type)] or not is_in_range:
            raise ValueError(f"field {one.name} is missing or invalid")
    return kind(**known)
