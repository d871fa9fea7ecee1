"""JSON that is parsed and written again without rounding its numbers to floats."""

from __future__ import annotations

import json
import math
import os
from typing import Any, Final

# The encoder cannot insert text, so a string that no input can guess stands in for each number.
_PLACEHOLDER: Final = os.urandom(16).hex()


class Number:
    """A JSON number with a fraction or an exponent, as it was written. Use it as `parse_float`."""

    __slots__ = ("text",)

    def __init__(self, text: str) -> None:
        self.text = text

    def __repr__(self) -> str:
        return self.text

    def __float__(self) -> float:
        return float(self.text)


def float_if_exact(text: str) -> float | Number:
    """Return a JSON number as a float, unless writing that float would give another value. A number
    beyond the range of floats becomes infinity or zero, as usual."""
    number = float(text)
    if not number or math.isinf(number) or _digits(repr(number)) == _digits(text):
        return number
    return Number(text)


def dumps(value: object, **options: Any) -> str:
    """Like `json.dumps`, for a value that may contain a `Number`."""
    numbers: list[str] = []

    def stand_in(one: object) -> str:
        if not isinstance(one, Number):
            raise TypeError(f"Object of type {type(one).__name__} is not JSON serializable")
        numbers.append(one.text)
        return _PLACEHOLDER

    text = json.dumps(value, default=stand_in, **options)
    if not numbers:
        return text
    parts = text.split(f'"{_PLACEHOLDER}"')
    return "".join([part + number for part, number in zip(parts, [*numbers, ""], strict=True)])


def _digits(text: str) -> str:
    """Return the significant digits of a number."""
    return text.lower().partition("e")[0].replace(".", "").strip("-0")
