"""The checks that a service makes before it proposes a command. They are those of the core, so both
always agree."""

from __future__ import annotations

from coord.core.base.bounds import validate_name
from coord.core.kv.reads import validate_range
from coord.core.validate import validate, validate_request_id

__all__ = ["validate", "validate_name", "validate_range", "validate_request_id"]
