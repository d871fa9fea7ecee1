"""Imports without garbage collection.

Importing makes many objects that stay. The collector runs dozens of times meanwhile and finds
nothing, which is a seventh of the time that a short command takes."""

from __future__ import annotations

import gc
import sys
from collections.abc import Iterator
from contextlib import contextmanager


@contextmanager
def without_collections() -> Iterator[None]:
    """Disable the garbage collector while modules are imported, and freeze what they created, so
    that later collections and the one at exit skip it."""
    was_enabled, modules = gc.isenabled(), len(sys.modules)
    gc.disable()
    try:
        yield
        if len(sys.modules) > modules:
            gc.freeze()
    finally:
        if was_enabled:
            gc.enable()
