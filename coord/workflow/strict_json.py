"""JSON without NaN and Infinity, written in one canonical form."""

from __future__ import annotations

import json
from typing import Any, NoReturn

from coord.common import exact_json


def json_bytes(value: object) -> bytes:
    """Return a value as JSON, always in the same form. Raises ValueError if there is none."""
    try:
        text = exact_json.dumps(
            value, ensure_ascii=False, allow_nan=False, separators=(",", ":"), sort_keys=True
        )
    except TypeError as error:
        raise ValueError(str(error)) from None
    return text.encode()


def json_value(data: bytes) -> Any:
    """Return the value that `json_bytes` has written, with all digits of its numbers."""
    return json.loads(data, parse_float=exact_json.float_if_exact)


def reject_constant(name: str) -> NoReturn:
    """Reject NaN and Infinity, for `json.loads(parse_constant=...)`."""
    raise ValueError(f"{name} is not a number in JSON")
