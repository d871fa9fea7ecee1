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
    modules = len(sys.modules)
    with _collector_disabled():
        yield
        if len(sys.modules) > modules:
            gc.freeze()


@contextmanager
def collector_paused() -> Iterator[None]:
    """Disable the garbage collector in a block. It freezes nothing, so a library may use it."""
    with _collector_disabled():
        yield
        if not gc.get_freeze_count():  # what the application froze must stay frozen
            # Move the new objects to the oldest generation, or the next collections scan them all.
            gc.freeze()
            gc.unfreeze()


@contextmanager
def _collector_disabled() -> Iterator[None]:
    was_enabled = gc.isenabled()
    gc.disable()
    try:
        yield
    finally:
        if was_enabled:
            gc.enable()
