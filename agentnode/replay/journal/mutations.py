"""The changes that a step makes to the lists, dicts and sets that it is given.

A replayed step does not run, so its changes are recorded next to its outcome and applied again.
A container is named by its path from an argument, and the fields of a model count as a dict.

The container may differ in the replay: after an edit, because another branch has changed it, or
because it outlives the run. So a change never overwrites what it has not seen. It appends the items
that are missing, and sets a key only if that still has the value that the step replaced."""

from __future__ import annotations

import json
from collections import defaultdict, deque
from collections.abc import Callable, Container, Iterable, Mapping, Sequence
from itertools import islice, takewhile
from operator import is_
from typing import Any, Final

from agentnode.errors import PermanentError
from agentnode.replay.journal import exception_data
from agentnode.replay.journal.argument_hashes import has_fields
from agentnode.replay.journal.arguments import plain_text
from agentnode.replay.journal.marks import digest
from agentnode.replay.journal.outcomes import decode_outcome, encode_outcome
from agentnode.replay.journal.redaction import redacted, with_secrets
from coord.client.serializer.plain import DICTS

IMMUTABLE: Final = frozenset({str, int, float, bool, bytes, type(None)})
_MAX_CONTAINERS: Final = 256  # for each value
_MAX_CHILDREN: Final = 64  # the last ones of a container, which are the likeliest to change
_OTHER_DATA: Final = "it is now given other data"
_ABSENT: Final = object()
# Begins a change that has a secret.
_REDACTED: Final = [0, [["redacted", []]]]
SEPARATOR: Final = "\0"  # between the parts of a path


class ConflictError(Exception):
    """A recorded change cannot be made. The message says why."""


class UnstorableError(ConflictError):
    """The step added an object that could not be recorded."""


class OverwrittenError(ConflictError):
    """Something else has changed a key, so it was left alone."""


class Containers:
    """The containers in some named values, with copies of their content. Those with the `shared`
    IDs outlive the run, so a replay must leave them alone."""

    def __init__(self, values: Mapping[str, Any], shared: Container[int]) -> None:
        self._found: dict[str, tuple[Any, Any]] = {}
        self._holders: dict[str, set[int]] = defaultdict(set)
        seen = set[int]()
        for name, root in values.items():
            todo, left = deque([(name, root)]), _MAX_CONTAINERS
            while todo and left:
                path, value = todo.popleft()
                if type(value) in IMMUTABLE or (at := id(value)) in seen or at in shared:
                    continue
                seen.add(at)
                if not isinstance(value, (list, *DICTS, set, tuple)):
                    value = getattr(value, "__dict__", ()) if has_fields(value) else ()
                if isinstance(value, list | dict | set):
                    self._found[path] = (
                        value,
                        dict(value) if isinstance(value, dict) else value.copy(),
                    )
                    self._holders[name].add(at)
                    left -= 1
                todo += [(f"{path}{SEPARATOR}{key}", one) for key, one in _children(value)]

    @property
    def roots(self) -> list[str]:
        """The names of the values that are containers themselves."""
        return [path for path in self._found if SEPARATOR not in path]

    def ids_in(self, name: str) -> set[int]:
        """Return the IDs of the containers and models in a value."""
        return self._holders[name]

    @property
    def changed(self) -> list[str]:
        """The paths of the containers that have changed since the start."""
        return [path for path, (now, old) in self._found.items() if _differ(now, old)]

    def record(self, changed: Sequence[str]) -> bytes:
        """Return the record of these changes."""
        known, listed = {id(now): path for path, (now, _) in self._found.items()}, []
        for path in changed:
            now, old = self._found[path]
            try:
                change: Any = _change(now, old, known)
            except (TypeError, ValueError, RuntimeError, PermanentError) as error:
                change = f"it added a value that is not plain data ({error})"
            if (parts := redacted(change)) is not None:
                change = [*_REDACTED, parts]
            listed.append([path, _kind_of(now), len(old), len(now), change])
        return json.dumps(listed).encode()

    def apply(self, record: bytes, rename: Callable[[str], str]) -> dict[str, ConflictError]:
        """Make the recorded changes, and return the conflicts by the names of their values.
        `rename` gives the present name of a value."""
        conflicts = {}
        for path, *change in json.loads(record):
            name, separator, rest = path.partition(SEPARATOR)
            try:
                self._apply_one(rename(name) + separator + rest, *change)
            except ConflictError as error:
                conflicts[name] = error
            except (PermanentError, LookupError) as error:
                conflicts[name] = ConflictError(f"a value that it added cannot be read ({error})")
        return conflicts

    def _apply_one(self, path: str, kind: str, before: int, after: int, change: Any) -> None:
        now, old = self._found.get(path, (None, ()))
        if _kind_of(now) != kind:
            raise ConflictError(_OTHER_DATA)
        if isinstance(change, str):
            if len(now) != after or (before == after and not _differ(now, old)):
                raise UnstorableError(change)
            return  # something else has made the change
        if change[:2] == _REDACTED:
            self._apply_one(path, kind, before, after, with_secrets(change[2]))
            return
        items = [self._restored(one, old) for one in change[1]]
        if kind == "list":
            _change_list(now, old, before, change[0], items)
        elif kind == "set":
            now.difference_update(items[: change[0]])
            now.update(items[change[0] :])
        else:
            _change_dict(now, change[0], items)

    def _restored(self, data: Any, old: Any) -> Any:
        tag, content = data
        if tag == "container":
            return self._found[content][0]
        if tag == "item":
            return old[content]
        if tag == "data":
            return exception_data.restore(content, "the value", _lost)
        if tag == "model":
            kind = exception_data.loaded(content[0]) or _lost(f"class {content[0]}")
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
    is_same = all(map(is_, now, old, strict=False))
    return not (
        is_same
        and (isinstance(now, list) or all(map(is_, now.values(), old.values(), strict=False)))
    )


def _children(value: Any) -> Iterable[tuple[object, object]]:
    if isinstance(value, DICTS):
        return islice(reversed(value.items()), _MAX_CHILDREN)
    first = max(0, len(value) - _MAX_CHILDREN)
    return () if isinstance(value, set) else enumerate(value[first:], first)


def _change_list(now: list[Any], old: list[Any], before: int, kept: int, items: list[Any]) -> None:
    if kept < before:
        if len(old) == before and not _differ(now, old):
            now[kept:] = items
        elif not _is_equal(now[kept:], items):
            raise ConflictError(_OTHER_DATA)
    elif not _is_equal(now[before : before + len(items)], items):
        added = now[len(old) :]  # by other branches, whose items the record may include
        if not _is_equal(added[: len(items)], items[: len(added)]):
            raise ConflictError("another branch has changed it at the same time")
        now.extend(items[len(added) :])


def _change_dict(now: dict[Any, Any], replaced: list[str], items: list[Any]) -> None:
    is_overwritten = False
    for mark, (key, *value) in zip(replaced, items, strict=True):
        present = now.get(key, _ABSENT)
        if _is_equal(present, value[0] if value else _ABSENT):
            continue
        if _mark(present) != mark:
            is_overwritten = True
        elif value:
            now[key] = value[0]
        else:
            del now[key]
    if is_overwritten:
        raise OverwrittenError("something else has changed the same key")


def _mark(value: object) -> str:
    return "" if value is _ABSENT else digest(plain_text(value))


def _is_equal(one: object, other: object) -> bool:
    """An equal value stays in place, because the handler may have other references to it."""
    try:
        return type(one) is type(other) and bool(one == other)
    except TypeError, ValueError:  # as for arrays
        return False


def _change(now: Any, old: Any, known: dict[int, str]) -> tuple[Any, list[Any]]:
    """Return a header and items. A list keeps that many of its items, and a set loses that many.
    For a dict, the header has the marks of the old values, and an item is a key and its value."""
    if isinstance(now, set):
        return len(old - now), [_stored(one, known, {}) for one in (*old - now, *now - old)]
    if isinstance(now, list):
        kept = len(list(takewhile(bool, map(is_, now, old, strict=False))))
        places = {id(one): at for at, one in enumerate(old[kept:], kept)}
        return kept, [_stored(one, known, places) for one in now[kept:]]
    items: list[list[Any]] = [[key] for key in old if key not in now]
    items += [[key, one] for key, one in now.items() if old.get(key, _ABSENT) is not one]
    return [_mark(old.get(one[0], _ABSENT)) for one in items], [
        _stored(one, known, {}) for one in items
    ]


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
        return ["data", exception_data.as_data(value)]
    if exception_data.loaded(name := exception_data.name_of(kind)) is not kind:
        raise TypeError(f"{kind.__qualname__} is not defined at the top level of a module")
    return ["model", [name, encode_outcome(value, kind, name).decode()]]
