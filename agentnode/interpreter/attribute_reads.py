"""Reports the attributes on which a function relies."""

from __future__ import annotations

import dis
import sys
from contextlib import suppress
from contextvars import ContextVar
from functools import lru_cache
from types import CodeType
from typing import Any

reads: ContextVar[dict[tuple[int, str], str] | None] = ContextVar("attribute_reads", default=None)
"""Has the ID of an object and an attribute's name for each read to report. A read sets the value to
the name of the function that reads."""


def report_reads(kind: Any) -> None:
    """Make the instances of a class report to `reads`, unless it is a built-in class."""
    original = kind.__getattribute__

    def get(self: object, name: str) -> Any:
        if (wanted := reads.get()) and (id(self), name) in wanted:
            frame = sys._getframe(1)
            if _relies_on(frame.f_code, name):
                wanted[id(self), name] = frame.f_code.co_name
        return original(self, name)

    if getattr(original, "__code__", None) is not get.__code__:
        with suppress(TypeError):
            kind.__getattribute__ = get


@lru_cache(1_024)
def _relies_on(code: CodeType, name: str) -> bool:
    """Return whether a function names an attribute, and does not assign, close or print it."""
    if code.co_name == "__repr__" or {"close", "aclose"} & set(code.co_names):
        return False
    uses = {one.opname for one in dis.get_instructions(code) if one.argval == name}
    return bool(uses) and "STORE_ATTR" not in uses
