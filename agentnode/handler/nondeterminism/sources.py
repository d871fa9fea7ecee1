"""The functions that read the clock or a random source, what a handler should call instead, and
the functions that are known to pass such a value on."""

from __future__ import annotations

import base64
import copy
import dataclasses
import hashlib
import json
import math
import os
import random
import time
import uuid
from datetime import date, datetime, timedelta
from pathlib import Path
from types import BuiltinFunctionType, FunctionType, MethodType
from typing import Final

from pydantic import BaseModel

from agentnode.base.service_classes import is_service
from agentnode.replay.strict.application import is_library

_CLOCKS: Final = ("time", "time_ns", "monotonic", "monotonic_ns", "perf_counter", "perf_counter_ns")
# These read the clock only when they are called with this number of arguments.
_CLOCKS_BY_DEFAULT: Final = {"localtime": 0, "gmtime": 0, "ctime": 0, "strftime": 1}
_UUIDS: Final = ("uuid1", "uuid4", "uuid6", "uuid7")

SECRET: Final = "step"  # `ctx.random` is not secure, so only a step can replace these

CHOICES: Final = ("choice", "choices", "sample", "shuffle")
DRAWS: Final = {
    **dict.fromkeys(("random", "uniform", "gauss", "expovariate", "randbytes"), False),
    **dict.fromkeys(("choices", "sample", "shuffle"), False),
    **dict.fromkeys(("choice", "randint", "randrange", "randbelow", "getrandbits"), True),
}
"""The methods of a random generator, and whether the truth of their results varies too."""
VIEWS: Final = frozenset(
    {
        *("hex", "int", "bytes", "urn", "hexdigest", "digest"),
        *("encode", "decode", "lower", "upper", "strip", "zfill", "replace"),
        *("isoformat", "strftime", "timestamp", "astimezone", "date", "time", "weekday"),
        *("isoweekday", "year", "month", "day", "hour", "minute", "second", "microsecond"),
        *("total_seconds", "days", "seconds", "tm_hour", "tm_min", "tm_wday", "tm_mday"),
    }
)
"""The attributes and methods that vary with their object, unlike `tzinfo` or `read_text`."""

_SERIALIZERS: Final = (str, repr, format, json.dumps, copy.copy, copy.deepcopy, dataclasses.asdict)
_COMPUTATIONS: Final = (
    *(int, float, round, abs, min, max, hex, range, math.floor, math.ceil),
    *(timedelta, datetime.fromtimestamp, date.fromtimestamp, time.gmtime, time.localtime),
    *(time.strftime, uuid.UUID, random.Random, hashlib.sha256, hashlib.sha1, hashlib.md5),
    *(base64.b64encode, base64.urlsafe_b64encode, os.path.join, Path),
)
_PLAIN: Final = (str, int, float, bool)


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


def is_serializer(function: object) -> bool:
    """Return whether a function's result includes every part of its argument."""
    return any(function is one for one in _SERIALIZERS)


def is_computation(function: object) -> bool:
    """Return whether a function's result varies with each number or string that it gets."""
    return type(function) in (type, BuiltinFunctionType, FunctionType) and function in _COMPUTATIONS


def is_adapter(function: object) -> bool:
    """Return whether a function belongs to the adapter of an agent framework."""
    return type(function) is FunctionType and function.__module__.startswith("coord.integrations.")


def is_plain_collection(value: object) -> bool:
    """Return whether a value is a string, or a list or tuple of strings and numbers."""
    if type(value) is list or type(value) is tuple:
        return bool(value) and all(type(one) in _PLAIN for one in value[:100])
    return type(value) is str


def fields_of(kind: object, package: str) -> tuple[str, ...] | None:
    """Return the fields of a class that only stores its arguments, and None for anything else.
    A library's class may be a client, and a secret is not data."""
    if kind is dict:
        return ()
    if not (issubclass(type(kind), type) and isinstance(kind, type)):
        return None
    if is_library(kind.__module__, package) or is_service(kind):
        return None
    if issubclass(kind, BaseModel):
        fields = kind.model_fields.items()
        return tuple(
            name for name, one in fields if not (one.exclude or "Secret" in str(one.annotation))
        )
    if dataclasses.is_dataclass(kind) and not hasattr(kind, "__post_init__"):
        return tuple(one.name for one in dataclasses.fields(kind) if one.init and not one.kw_only)
    return getattr(kind, "_fields", None) if issubclass(kind, tuple) else None
