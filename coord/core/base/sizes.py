"""The sizes of rows in memory: estimates in bytes that are the same on every node.

Measured memory is never used here: quotas are compared with these numbers, and all nodes must
agree. The constants, here and in the domains, are what rows of each kind
were measured to take beyond their contents, including indexes and timers
(`scripts/bytes_per_object`)."""

from __future__ import annotations

from typing import Any, Final

from coord.core.base.request import Labels
from coord.core.base.values import REF_BYTES, Ref, Refs

ITEM_BYTES: Final = 120  # refused items take up to one or two hundred more
_LABEL_BYTES: Final = 160
_VALUE_BYTES: Final = 16


def labels_size(labels: Labels) -> int:
    """Return the size of labels, as if nothing shared them."""
    size = 0
    for key, value in labels:
        size += _LABEL_BYTES + len(key) + len(value)
    return size


def weight_of(row: Any) -> int:
    """Return the approximate size of any row, in memory and in a snapshot, without encoding it: 16
    for each value at any depth, plus the lengths of text and bytes, and the memory of references.

    No encoding of the row takes more than four times as much, because a character of text takes up
    to four bytes."""
    weight = _VALUE_BYTES * len(row)
    for value in row:
        if not value or (kind := type(value)) is int:
            continue
        if kind is str or kind is bytes:
            weight += len(value)
        elif kind is tuple or kind is list:
            weight += weight_of(value)
        elif kind is Ref:
            weight += REF_BYTES
        elif kind is Refs:
            weight += len(value.data)
    return weight
