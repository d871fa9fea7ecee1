"""The checks that a service makes before it proposes a command. They are those of the core, so both
always agree."""

from __future__ import annotations

from coord.core.base.bounds import validate_name, validate_request_id
from coord.core.domains import validate
from coord.core.kv.reads import validate_range

__all__ = ["validate", "validate_name", "validate_range", "validate_request_id"]
