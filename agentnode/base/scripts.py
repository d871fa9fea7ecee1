"""Finds a recorded class whose file now has another module name.

The same file is `__main__` under `python`, `__mp_main__` in a spawned process, and `app` or
`package.app` in a worker. Records keep the name under which they were written.
Some of coord's own modules have also moved between releases."""

from __future__ import annotations

import sys
from collections.abc import Iterable, Mapping
from pathlib import PurePath
from types import FunctionType
from typing import Any, Final

from coord.common.moved import current_path

_MAIN: Final = ("__main__", "__mp_main__")

_applications = set(_MAIN)


def note_applications(modules: Iterable[str]) -> None:
    """Register modules that may have run as a script elsewhere."""
    _applications.update(modules)


def current_module(recorded: str, qualified_name: str) -> str:
    """Return the name under which this process has loaded a class's module, or `recorded` if that
    is unknown or ambiguous. Nothing is imported."""
    outermost = qualified_name.partition(".")[0]
    if exact := _definer(current_path(recorded), outermost):
        return exact
    same = [one for one in tuple(_applications) if recorded in _MAIN or _has_file(one, recorded)]
    found = {_definer(one, outermost) for one in same} - {""}
    return found.pop() if len(found) == 1 else recorded


def members_of(owner: object) -> Mapping[str, Any]:
    """Return the `__dict__` of a module or class. `getattr` would make a lazy one import itself."""
    try:
        members: Mapping[str, Any] = object.__getattribute__(owner, "__dict__")
    except AttributeError, TypeError:
        return {}
    return members


def _definer(module: str, member: str) -> str:
    """Return a module's own name if it defines this member, rather than importing it."""
    members = members_of(sys.modules.get(module))
    name = str(members.get("__name__"))
    found = members.get(member)
    defined_in = (
        found.__module__ if type(found) is FunctionType else members_of(found).get("__module__")
    )
    return name if defined_in == name else ""


def _has_file(module: str, dotted: str) -> bool:
    path = members_of(sys.modules.get(module)).get("__file__") or ""
    parts = tuple(dotted.split("."))
    return PurePath(path.removesuffix(".py")).parts[-len(parts) :] == parts
