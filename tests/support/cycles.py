"""Finds the reference cycles that a node would never free: see `coord.node.runtime.gc`."""

from __future__ import annotations

import gc
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from types import FrameType, FunctionType

_UNREMARKABLE = {"cell", "dict", "list", "method", "traceback", "tuple"}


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
    names = {f"{type(one).__module__}.{type(one).__name__}" for one in _garbage()}
    return {name for name in names if name.startswith(("coord.core.", "coord.node."))}


def collect_cycles() -> Counter[str]:
    """Free the unreachable cycles. Return how many there were of each kind, which is described by
    the classes, functions and frames in it."""
    found = Counter(map(_describe, _components(_garbage())))
    gc.collect()
    return found


def _garbage() -> list[object]:
    gc.set_debug(gc.DEBUG_SAVEALL)
    try:
        gc.collect()
    finally:
        gc.set_debug(0)
    found = gc.garbage.copy()
    gc.garbage.clear()
    return found


def _components(objects: list[object]) -> Iterator[list[object]]:
    """Yield the strongly connected components that contain a cycle (Kosaraju's algorithm)."""
    by_id = {id(one): one for one in objects}
    targets = {
        key: [id(other) for other in gc.get_referents(one) if id(other) in by_id]
        for key, one in by_id.items()
    }
    sources: dict[int, list[int]] = {key: [] for key in by_id}
    for key, others in targets.items():
        for other in others:
            sources[other].append(key)
    visited: set[int] = set()
    finished = [key for start in by_id for key in _postorder(start, targets, visited)]
    visited.clear()
    for start in reversed(finished):
        members = list(_postorder(start, sources, visited))
        if len(members) > 1 or (members and start in targets[start]):
            yield [by_id[key] for key in members]


def _postorder(start: int, edges: dict[int, list[int]], visited: set[int]) -> Iterator[int]:
    if start in visited:
        return
    visited.add(start)
    path = [(start, iter(edges[start]))]
    while path:
        key, others = path[-1]
        following = next((other for other in others if other not in visited), None)
        if following is None:
            path.pop()
            yield key
        else:
            visited.add(following)
            path.append((following, iter(edges[following])))


def _describe(members: list[object]) -> str:
    names = set(map(_name, members))
    return ", ".join(sorted(names - _UNREMARKABLE or names))


def _name(one: object) -> str:
    if isinstance(one, FrameType):
        return f"frame of {one.f_code.co_qualname}"
    if isinstance(one, FunctionType):
        return f"function {one.__module__}.{one.__qualname__}"
    return "class" if isinstance(one, type) else type(one).__qualname__
