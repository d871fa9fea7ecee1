"""The plain data that a call is given: its arguments, and the values that its function captures.

A call's identity covers only the arguments of a call without a key. These digests cover the rest,
so that an outcome is not returned for other data. Objects such as clients are left out."""

from __future__ import annotations

import functools
import json
import re
import zlib
from collections.abc import Mapping
from itertools import islice
from typing import Any, Final

from agentnode.replay.journal.argument_hashes import given_fields, has_fields
from agentnode.replay.journal.call import Call, Kind, is_decision
from agentnode.replay.journal.functions import (
    is_of_application,
    is_scalar,
)
from agentnode.replay.journal.marks import SCALARS, digest

TARGET_CHARS: Final = 4
_MAX_MASKED_BYTES: Final = 4_096
_SAMPLE: Final = 16
# A date, a time of day, a fraction of a second, or a Unix time from seconds to nanoseconds.
_TIMES: Final = re.compile(
    rb"\d{4}-\d\d-\d\d|\d\d?(:\d\d)+(\.\d+)?|\d+\.\d{3,}|\b(1[7-9]|2[0-4])\d{8}(\d{3}){0,3}(\.\d+)?\b"
)


def has_own_key(call: Call) -> bool:
    """Return whether the application has chosen the key of a call, and not the SDK."""
    if call.kind is Kind.WAIT:
        return is_decision(call.args)
    return bool(call.target) or is_of_application(call)


def plain_text(value: Any) -> str:
    """Return a text that depends on the plain data in a value. It is "null" if there is none."""
    try:
        return _ENCODER.encode(value)
    except TypeError, ValueError, RuntimeError:  # keys that JSON lacks, or a cycle
        return plain_text(list(value.items())) if _has_flat_keys(value) else "null"


def sampled_text(value: Any) -> str:
    """Like `plain_text`, but in bounded time, for what a closure merely happens to capture. A long
    container counts by its size and its ends."""
    if type(value) in (str, bytes) and len(value) > _MAX_MASKED_BYTES:
        return _long_text(value)
    if type(value) in (list, tuple, dict) and len(value) > 2 * _SAMPLE:
        items = value.items() if type(value) is dict else value
        value = len(value), [*islice(items, _SAMPLE), *islice(reversed(items), _SAMPLE)]
    return plain_text(value)


@functools.lru_cache(2)
def _long_text(value: str | bytes) -> str:
    return digest(plain_text(value), 16)


def captured_mark(values: Mapping[str, Any]) -> str:
    """Return the mark for captured values. It does not depend on the names of their variables."""
    texts = sorted(text for text in map(sampled_text, values.values()) if text != "null")
    return digest(str(texts)) if texts else ""


def target_mark(destination: object, content: bytes = b"") -> str:
    """Return the `Call.target` of a command. Its second half stands for the content without the
    parts that look like a time."""
    head, rest = _TIMES.sub(b"", content[:_MAX_MASKED_BYTES]), content[_MAX_MASKED_BYTES:]
    masked = f"{zlib.crc32(rest, zlib.crc32(head))}"
    return digest(plain_text(destination), TARGET_CHARS) + digest(masked, TARGET_CHARS)


def public_attributes(owner: Any) -> dict[str, Any]:
    """Return the public scalar attributes of an object, and the sizes of its containers."""
    members = list(getattr(owner, "__dict__", {}).items())
    sized = ((name, len(one) if type(one) in (list, dict, set) else one) for name, one in members)
    return {name: one for name, one in sized if is_scalar(one) and not name.startswith("_")}


def _has_flat_keys(value: Any) -> bool:
    return isinstance(value, dict) and not all(type(key) is str for key in value)


def _stand_in(value: object) -> object:
    if isinstance(value, bytes | bytearray):
        return digest(value.decode("latin-1"), 16)
    if isinstance(value, set | frozenset):
        return sorted(map(plain_text, value))
    if has_fields(value):
        return given_fields(value)
    return str(value) if isinstance(value, SCALARS) else None


_ENCODER: Final = json.JSONEncoder(sort_keys=True, default=_stand_in, separators=(",", ":"))
