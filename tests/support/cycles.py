"""Finds the reference cycles that a node would never free: see `coord.node.runtime.gc`."""

from __future__ import annotations

import gc
from collections.abc import Callable, Iterator
from contextlib import contextmanager


@contextmanager
def without_collector() -> Iterator[Callable[[], set[str]]]:
    """Leave everything to reference counts. Yield a function that returns the classes of the core
    and the node whose objects only the collector could free."""
    gc.disable()
    gc.freeze()  # so that a collection sees only what is created from now on
    try:
        yield _leaked_classes
    finally:
        gc.enable()


def _leaked_classes() -> set[str]:
    gc.set_debug(gc.DEBUG_SAVEALL)
    try:
        gc.collect()
    finally:
        gc.set_debug(0)
    names = {f"{type(one).__module__}.{type(one).__name__}" for one in gc.garbage}
    gc.garbage.clear()
    return {name for name in names if name.startswith(("coord.core.", "coord.node."))}
