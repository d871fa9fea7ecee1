"""Modules that the node's libraries import for features which an embedded node rarely uses."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from contextlib import contextmanager
from importlib import import_module
from types import ModuleType
from typing import Any


@contextmanager
def hidden(*names: str) -> Iterator[None]:
    """Make optional dependencies look absent during the block."""
    with _replaced(dict.fromkeys(names)):
        yield


@contextmanager
def postponed(*names: str) -> Iterator[None]:
    """Give the block's imports stand-ins, which load their modules on first use."""
    with _replaced({name: _StandIn(name) for name in names}):
        yield


@contextmanager
def _replaced(modules: dict[str, Any]) -> Iterator[None]:
    added = {name: one for name, one in modules.items() if name not in sys.modules}
    sys.modules.update(added)
    try:
        yield
    finally:
        for name, one in added.items():
            if sys.modules.get(name) is one:
                sys.modules.pop(name, None)


class _StandIn(ModuleType):
    def __getattr__(self, name: str) -> Any:
        if sys.modules.get(self.__name__) is self:
            del sys.modules[self.__name__]
        return getattr(import_module(self.__name__), name)
