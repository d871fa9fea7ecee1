"""Reads stored data: the digests of the cluster's commands below feature level 8."""

from __future__ import annotations

from typing import Final

from coord.core.base.digests import plain_digest

RAISE_LEVEL_DIGEST: Final = plain_digest("level")
SET_QUOTA_DIGEST: Final = plain_digest("limit_bytes")
