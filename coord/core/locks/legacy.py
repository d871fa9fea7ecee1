"""Reads stored data: the digests of commands on locks below feature level 8."""

from __future__ import annotations

from typing import Final

from coord.core.base.digests import plain_digest

ACQUIRE_DIGEST: Final = plain_digest("name", "holder", "ttl_ms")
HELD_DIGEST: Final = plain_digest("name", "fencing_token")
CANCEL_WAIT_DIGEST: Final = plain_digest("name", "holder")
