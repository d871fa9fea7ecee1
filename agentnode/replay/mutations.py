"""The changes that a step makes to the lists and dicts that it is given.

A replayed step does not run, so its changes are recorded next to its outcome and applied again.
The containers get names in a fixed order when the call starts. A change keeps the beginning of a
list and replaces the rest, or sets and removes keys. So it also leads to the recorded content if
other branches have changed the container meanwhile. The fields of a model count as a dict."""

from __future__ import annotations

import json
from collections.abc import Container, Mapping
from itertools import count, takewhile
from operator import is_
from typing import Any, Final

from agentnode.errors import PermanentError
from agentnode.replay import snapshots
from agentnode.replay.identities import has_fields
from agentnode.replay.outcomes import decode_outcome, encode_outcome

IMMUTABLE: Final = frozenset({str, int, float, bool, bytes, type(None)})
_MAX_CONTAINERS: Final = 100_000
_ABSENT: Final = object()


class Containers:
    """The containers in some named values, with copies of their content. Those with the `shared`
    IDs outlive the run, so a replay must leave them alone."""

    def __init__(self, values: Mapping[str, Any], shared: Container[int]) -> None:
        self._found: dict[str, tuple[Any, Any]] = {}
        seen = set[int]()
        for name, root in values.items():
            todo, numbers = [root], count()
            while todo and len(seen) < _MAX_CONTAINERS:
                value = todo.pop()
                if type(value) in IMMUTABLE or (at := id(value)) in seen or at in shared:
                    continue
                seen.add(at)
                if not isinstance(value, list | dict | set | tuple):
                    value = getattr(value, "__dict__", ()) if has_fields(value) else ()
                if isinstance(value, dict):
                    self._found[f"{name} {next(numbers)}"] = value, dict(value)
                    todo += map(value.__getitem__, sorted(value, key=str))
                    continue
                if not isinstance(value, tuple):
                    self._found[f"{name} {next(numbers)}"] = value, value.copy()
                todo += () if isinstance(value, set) else value

    def changes(self) -> bytes:
        """Return the record of what has changed since the start, or b"" if nothing has."""
        changed = [name for name, (now, old) in self._found.items() if _differ(now, old)]
        known = {id(now): name for name, (now, _) in self._found.items()} if changed else {}
        listed = []
        for name in changed:
            now, old = self._found[name]
            try:
                change: Any = _change(now, old, known)
            except (TypeError, ValueError, RuntimeError, PermanentError) as error:
                change = f"it added a value that is not plain data ({error})"
            listed.append([name, _kind_of(now), len(old), len(now), change])
        return json.dumps(listed).encode() if listed else b""

    def apply(self, record: bytes) -> dict[str, str]:
        """Make the recorded changes. Return why any could not be made, by the name of its value."""
        problems = {}
        for name, *change in json.loads(record):
            try:
                self._apply_one(name, *change)
            except (PermanentError, LookupError) as error:
                problems[name.rpartition(" ")[0]] = str(error)
        return problems

    def _apply_one(self, name: str, kind: str, before: int, after: int, change: Any) -> None:
        now, old = self._found.get(name, (None, ()))
        if _kind_of(now) != kind or (kind == "list" and len(old) != before):
            raise LookupError("it is now given other data")
        if not isinstance(change, str):
            _apply(now, old, change[0], [self._restored(one, old) for one in change[1]])
        elif len(now) != after or not _differ(now, old):  # otherwise another branch has made it
            raise LookupError(change)

    def _restored(self, data: Any, old: Any) -> Any:
        tag, content = data
        if tag == "container":
            return self._found[content][0]
        if tag == "item":
            return old[content]
        if tag == "data":
            return snapshots.restore(content, "the value", _lost)
        if tag == "model":
            kind = snapshots.loaded(content[0]) or _lost(f"class {content[0]}")
            return decode_outcome(content[1].encode(), kind, content[0])
        parts = [self._restored(one, old) for one in content]
        return {"list": list, "tuple": tuple, "dict": dict}[tag](parts)


def _lost(what: str) -> Any:
    raise LookupError(f"{what} no longer exists")


def _kind_of(container: object) -> str:
    return next((one.__name__ for one in (list, dict, set) if isinstance(container, one)), "")


def _differ(now: Any, old: Any) -> bool:
    if len(now) != len(old):
        return True
    if isinstance(now, set):
        return bool(now != old)
    is_same = all(map(is_, now, old))
    return not (is_same and (isinstance(now, list) or all(map(is_, now.values(), old.values()))))


def _apply(now: Any, old: Any, number: int, items: list[Any]) -> None:
    if isinstance(now, list):
        if not _is_equal(now, content := old[:number] + items):
            now[:] = content
    elif isinstance(now, set):
        now.clear()
        now.update(items)
    else:
        for key in items[:number]:
            now.pop(key, None)
        for key, value in zip(items[number::2], items[number + 1 :: 2], strict=True):
            if not _is_equal(now.get(key, _ABSENT), value):
                now[key] = value


def _is_equal(one: object, other: object) -> bool:
    """An equal value stays in place, because the handler may have other references to it."""
    try:
        return type(one) is type(other) and bool(one == other)
    except (TypeError, ValueError):  # as for arrays
        return False


def _change(now: Any, old: Any, known: dict[int, str]) -> tuple[int, list[Any]]:
    """Return a number and items. A list keeps that many of its items, and
    a dict loses that many keys, after which come pairs of a key and a value."""
    if isinstance(now, set):
        return 0, [_stored(one, known, {}) for one in now]
    if isinstance(now, list):
        kept = len(list(takewhile(bool, map(is_, now, old))))
        places = {id(one): at for at, one in enumerate(old) if at >= kept}
        return kept, [_stored(one, known, places) for one in now[kept:]]
    removed = [key for key in old if key not in now]
    pairs = [(key, one) for key, one in now.items() if old.get(key, _ABSENT) is not one]
    items = [*removed, *[part for pair in pairs for part in pair]]
    return len(removed), [_stored(one, known, {}) for one in items]


def _stored(value: Any, known: dict[int, str], places: dict[int, int]) -> list[Any]:
    if id(value) in places:
        return ["item", places[id(value)]]
    if id(value) in known:
        return ["container", known[id(value)]]
    kind = type(value)
    if kind in (list, tuple, dict):
        parts = value.items() if kind is dict else value
        return [kind.__name__, [_stored(one, known, places) for one in parts]]
    if not has_fields(value):
        return ["data", snapshots.as_data(value)]
    if snapshots.loaded(name := snapshots.name_of(kind)) is not kind:
        raise TypeError(f"{kind.__qualname__} is not defined at the top level of a module")
    return ["model", [name, encode_outcome(value, kind, name).decode()]]
