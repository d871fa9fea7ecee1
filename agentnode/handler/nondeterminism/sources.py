"""The functions that read the clock or a random source, and what a handler should call instead."""

from __future__ import annotations

import os
import random
import time
import uuid
from datetime import date
from types import BuiltinFunctionType, FunctionType, MethodType
from typing import Final

_CLOCKS: Final = ("time", "time_ns", "monotonic", "monotonic_ns")
# These read the clock only when they are called with this number of arguments.
_CLOCKS_BY_DEFAULT: Final = {"localtime": 0, "gmtime": 0, "ctime": 0, "strftime": 1}
_UUIDS: Final = ("uuid1", "uuid4", "uuid6", "uuid7")

SECRET: Final = "step"  # `ctx.random` is not secure, so only a step can replace these


def replacement_for(function: object, arguments: int) -> str:
    """Return the method of the context that replaces a call, or "" if the call is harmless."""
    if function is random.Random:
        return "" if arguments else "random"
    if function is random.SystemRandom or function is os.urandom:
        return SECRET
    if type(function) not in (BuiltinFunctionType, FunctionType, MethodType):
        return ""
    owner, name = getattr(function, "__self__", None), getattr(function, "__name__", "")
    if isinstance(owner, type) and issubclass(owner, date):
        return "now" if name in ("now", "utcnow", "today") else ""
    if issubclass(type(owner), random.Random):
        if name in ("seed", "getstate", "setstate"):
            return ""
        return SECRET if isinstance(owner, random.SystemRandom) else "random"
    if type(function) is BuiltinFunctionType and owner is time:
        return "now" if name in _CLOCKS or _CLOCKS_BY_DEFAULT.get(name) == arguments else ""
    if function.__module__ == uuid.__name__ and name in _UUIDS:
        return "uuid"
    return SECRET if function.__module__ == "secrets" else ""
