"""The hash chain of the audit log: nodes extend it, and clients verify it."""

from __future__ import annotations

from hashlib import sha256

NO_HASH = b""
"""What stands before the first record."""


def chain_hash(previous_hash: bytes, *fields: str | int) -> bytes:
    """Return the hash of a record: SHA-256 of its predecessor's hash and of its fields. Each field
    is written as its length in bytes, a colon, its UTF-8 text and a comma (a netstring)."""
    parts = [previous_hash]
    for field in fields:
        text = str(field).encode()
        parts.append(b"%d:%b," % (len(text), text))
    return sha256(b"".join(parts)).digest()
