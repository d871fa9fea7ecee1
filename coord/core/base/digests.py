"""Digests of requests, which reveal a sequence number or an idempotency key that is reused for
different content.

A digest covers the meaning of a command rather than its bytes, because libraries encode equal
messages differently. It follows from the names and values of the fields, at any depth:

- A field that has its default value is left out, so adding a field changes no stored digest.
- A field declared with `field(hash=False)`, or listed in a named tuple's `unhashed`, is left out.
  A caller may change it in a retry.
- Renaming a class or a field, or changing a default, changes stored digests. Do not do it.

The levels below DERIVED_DIGESTS_LEVEL use hand-written functions instead, which are in each
domain's `legacy` module. Their digests outlive an upgrade, so one bit records which rule made a
digest, and a retry is compared by that rule.

CRC-32 is enough to detect mistakes: a client that forges an equal digest deceives only itself."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import MISSING, fields
from typing import Any, Final

from coord.common.checksum import crc32
from coord.core.base.values import Compressed, Ref, Value, crc_of, size_of

_DERIVED: Final = 1 << 32

Mix = Callable[[int, Any], int]
"""A function that mixes a value into a checksum."""


def digest_of(value: Any, legacy: Mix | None = None) -> int:
    """Return the digest of a command or a task, by the `legacy` rule if there is one. Never 0."""
    if legacy is not None:
        return legacy(crc32(type(value).__name__.encode()), value) or 1
    return _mix(0, value) | _DERIVED


def is_legacy(digest: int) -> bool:
    """Return whether a stored digest was made by a legacy rule."""
    return digest < _DERIVED


def _mix(crc: int, value: Any) -> int:
    kind = type(value)
    mix = _MIXERS.get(kind)
    if mix is None:
        mix = _MIXERS[kind] = _mixer_of(kind)
    return mix(crc, value)


def mix_bytes(crc: int, value: Value) -> int:
    """Mix in bytes, or a reference to them, with the same result. Their length goes first, so that
    adjacent fields cannot be confused."""
    return crc_of(value, crc ^ size_of(value))


def mix_plain(crc: int, value: Any) -> int:
    """Mix in numbers, text, short bytes and tuples of these. Unlike repr(), ascii() gives the same
    text in every version of Python."""
    return crc32(ascii(value).encode(), crc)


def _mix_text(crc: int, value: str) -> int:
    return crc32(value.encode(), crc ^ len(value) ^ 0x80000000)


def _mix_integer(crc: int, value: int) -> int:
    return crc32(b"%d;" % value, crc)


def _mix_sequence(crc: int, values: Sequence[Any]) -> int:
    crc = crc32(b"[", crc ^ len(values))
    for value in values:
        crc = _mix(crc, value)
    return crc


def _mix_mapping(crc: int, values: dict[Any, Any]) -> int:
    return _mix_sequence(crc, sorted(values.items()))


_MIXERS: Final[dict[type, Mix]] = {
    bytes: mix_bytes,
    Ref: mix_bytes,
    Compressed: mix_bytes,
    str: _mix_text,
    int: _mix_integer,
    bool: mix_plain,
    float: mix_plain,
    type(None): mix_plain,
    list: _mix_sequence,
    tuple: _mix_sequence,
    dict: _mix_mapping,
}

# The most frequent types are mixed inline, exactly as their functions would.
_MIX_FIELD: Final = """
        if type(value) is bytes: crc = crc32(value, crc ^ {tag} ^ len(value))
        elif type(value) is str: crc = crc32(value.encode(), crc ^ {tag} ^ len(value) ^ 0x80000000)
        elif type(value) is int: crc = crc32(b"%d;" % value, crc ^ {tag})
        else: crc = mix(crc ^ {tag}, value)"""


def _mixer_of(kind: Any) -> Mix:
    """Return the function for an enumeration, a data class or a named tuple. The code for records
    is generated, because a loop over their fields would slow down every task."""
    if issubclass(kind, int):
        return _mix_integer
    if issubclass(kind, str):
        return _mix_text
    scope: dict[str, Any] = {"crc32": crc32, "mix": _mix}
    lines = ["def mix_record(crc, record):"]
    defaults = _hashed_fields(kind)
    for name in sorted(defaults):
        scope[f"default_{name}"] = defaults[name]
        differs = "True" if defaults[name] is MISSING else f"record.{name} != default_{name}"
        mixing = _MIX_FIELD.format(tag=crc32(name.encode()))
        lines.append(f"    if {differs}:\n        value = record.{name}{mixing}")
    lines.append(f"    return crc32({kind.__name__.encode()!r}, crc)")
    exec("\n".join(lines), scope)
    mix: Mix = scope["mix_record"]
    return mix


def _hashed_fields(kind: Any) -> dict[str, Any]:
    """Return the default of each field that counts, or MISSING for a required field."""
    if issubclass(kind, tuple):
        names = [name for name in kind._fields if name not in getattr(kind, "unhashed", tuple)()]
        return {name: kind._field_defaults.get(name, MISSING) for name in names}
    return {
        one.name: one.default if one.default_factory is MISSING else one.default_factory()
        for one in fields(kind)
        if one.hash is not False
    }


def plain_digest(*names: str) -> Mix:
    """Return a legacy rule that mixes in these fields of a command as one tuple."""

    def mix(crc: int, command: Any) -> int:
        return mix_plain(crc, tuple([getattr(command, name) for name in names]))

    return mix
