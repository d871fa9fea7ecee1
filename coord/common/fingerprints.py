"""Fingerprints for conditional requests, which clients and the state machine must compute alike.

`coord.core.preconditions` defines the values that each kind of request is conditional on."""

from __future__ import annotations

import hashlib
from typing import Final

ABSENT: Final = 1
"""The fingerprint of something that does not exist. 0 means that a request has no condition."""


def fingerprint(*values: object) -> int:
    """Return a 64-bit digest of integers, booleans, strings, None and tuples of these."""
    return int.from_bytes(hashlib.sha256(ascii(values).encode()).digest()[:8]) | 2
