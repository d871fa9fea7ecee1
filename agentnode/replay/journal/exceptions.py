"""Exceptions of steps and effects as JSON, and their reconstruction on replay.

Nothing is imported or constructed on the journal's word: a class is looked up among the exception
classes that are loaded, and its instance is filled with plain data."""

from __future__ import annotations

import asyncio
import contextlib
import json
from collections.abc import Iterator
from typing import Any, Final, NoReturn, cast

import pydantic
import pydantic_core

from agentnode.base.outcome import text_of
from agentnode.errors import ReplayError, StepFailedError, TaskSuspended
from agentnode.replay.journal import inert
from agentnode.replay.journal.exception_data import (
    Lost,
    current_name,
    is_complete,
    loaded,
    name_of,
    restore,
    snapshot,
)

_MAX_ARGUMENTS: Final = 32
_MAX_EXCEPTIONS: Final = 32  # in one record, with causes and members of groups
_MAX_RECORD_BYTES: Final = 524_288
# Built-in exceptions keep these outside `__dict__`.
_BUILT_IN: Final = {
    OSError: ("errno", "strerror", "filename", "filename2"),
    ImportError: ("msg", "name", "path"),
    SyntaxError: ("msg", "filename", "lineno", "offset", "text"),
    UnicodeError: ("encoding", "object", "start", "end", "reason"),
}


def record_of(error: BaseException) -> dict[str, Any]:
    """Return an exception as plain data of bounded size."""
    found = _record(error, [_MAX_EXCEPTIONS])
    if len(json.dumps(found)) <= _MAX_RECORD_BYTES:
        return found
    nothing = snapshot(object())
    attributes = dict.fromkeys(found["attributes"], nothing)
    return {**_header(error), "args": [nothing], "attributes": attributes}


def _header(error: BaseException) -> dict[str, Any]:
    kinds = [kind for kind in type(error).__mro__ if issubclass(kind, BaseException)]
    names = [name_of(kind) for kind in kinds if kind is not StepFailedError]
    return {"types": [*dict.fromkeys(names)], "message": text_of(error)}


def attributes_of(error: BaseException) -> dict[str, Any]:
    """Return the attributes that an exception stores."""
    attributes = dict(vars(error))
    for kind, names in _BUILT_IN.items():
        if isinstance(error, kind):
            attributes |= {one: v for one in names if (v := getattr(error, one, None)) is not None}
    return attributes


def _record(error: BaseException, left: list[int]) -> dict[str, Any]:
    left[0] -= 1
    found = {
        **_header(error),
        "args": [snapshot(one) for one in error.args[:_MAX_ARGUMENTS]],
        "attributes": {name: snapshot(one) for name, one in attributes_of(error).items()},
    }
    if isinstance(error, BaseExceptionGroup):
        found["message"], found["args"] = error.message, [error.message]
        found["members"] = [_record(one, left) for one in error.exceptions[: max(1, left[0])]]
    if isinstance(error, pydantic.ValidationError):
        with contextlib.suppress(Exception):  # its input may be any object
            problems = json.loads(error.json(include_url=False))
            found["validation"] = {"title": error.title, "problems": problems}
    if error.__cause__ is not None and left[0] > 0:
        found["cause"] = _record(error.__cause__, left)
    return found


def rebuild(record: dict[str, Any], call: str, lost: Lost) -> BaseException:
    """Return the exception of a record. If it cannot be rebuilt in full, the result is a
    StepFailedError that also derives from the nearest class that allows it."""
    error = _exact(record, call, lost)
    if error is None:
        error = _stand_in(record, call, lost)
    if "cause" in record:
        error.__cause__ = rebuild(record["cause"], call, lost)
    return error


def _exact(record: dict[str, Any], call: str, lost: Lost) -> BaseException | None:
    kind = _loaded(record["types"][0])
    if kind is None or (inert.is_inert.get() and inert.has_hooks(kind)):
        return None
    with contextlib.suppress(Exception):  # the class has its own ideas of how it is made
        if "members" in record and issubclass(kind, BaseExceptionGroup):
            members = [rebuild(one, call, lost) for one in record["members"]]
            return BaseExceptionGroup.__new__(kind, record["message"], members)
        if "validation" in record:
            return _validation_error(**record["validation"])
        if all(map(is_complete, [*record["args"], *record["attributes"].values()])):
            error = _instance(kind, record, call, lost)
            return error if text_of(error) == record["message"] else None
    return None


def _validation_error(title: str, problems: list[dict[str, Any]]) -> BaseException:
    """Rebuild pydantic's error, which agents often catch and which only its own factory makes."""
    details: list[Any] = []
    for one in problems:
        detail = {**one, "loc": tuple(one["loc"])}
        try:
            alone = pydantic.ValidationError.from_exception_data(title, [detail])  # type: ignore[list-item]
            is_built_in = alone.errors()[0]["msg"] == one["msg"]
        except KeyError, TypeError:
            is_built_in = False
        if not is_built_in:
            detail["type"] = pydantic_core.PydanticCustomError(one["type"], one["msg"])
        details.append(detail)
    return pydantic.ValidationError.from_exception_data(title, details)


def _stand_in(record: dict[str, Any], call: str, lost: Lost) -> BaseException:
    kinds = [_loaded(name) for name in record["types"]]
    name = record["types"][0].rpartition(":")[2].rpartition(".")[2]
    derive: Any = inert.subclass if inert.is_inert.get() else type
    for kind in kinds:
        if kind is None or kind in (Exception, BaseException):
            continue
        members = {
            "__module__": kind.__module__,
            "__qualname__": kind.__qualname__,
            "__str__": lambda _: record["message"],
            "type_name": name,
            "has_its_type": kind is kinds[0],
        }
        with contextlib.suppress(Exception):  # the class is final, or cannot be combined
            return _instance(derive(name, (kind, StepFailedError), members), record, call, lost)
    error = StepFailedError(f"{call} raised {name}: {record['message']}")
    error.type_name = name
    return error


def _instance(
    kind: type[BaseException], record: dict[str, Any], call: str, lost: Lost
) -> BaseException:
    def lost_here(part: str) -> NoReturn:
        lost(f"`{part}` of the {kind.__name__} that {call} raised")

    base: Any = next(one for one in kind.__mro__ if one.__module__ == "builtins")
    error: BaseException = base.__new__(kind)
    store = inert.store if inert.is_inert.get() else object.__setattr__
    store(error, "args", tuple(restore(one, "args", lost_here) for one in record["args"]))
    for name, value in record["attributes"].items():
        store(error, name, restore(value, name, lost_here))
    return error


def _loaded(name: str) -> type[BaseException] | None:
    """Return the exception class of this name, if one is loaded. Of several, as a function defines
    them each time it runs, the last one counts."""
    found = loaded(name)
    if isinstance(found, type) and issubclass(found, BaseException):
        return found
    name = current_name(name)
    kinds = (one for one in _subclasses(BaseException) if name_of(one) == name)
    return [None, *(one for one in kinds if StepFailedError not in one.__bases__)][-1]


def _subclasses(kind: type[BaseException]) -> Iterator[type[BaseException]]:
    yield kind
    for one in type.__subclasses__(kind):
        yield from _subclasses(one)


def type_name(error: BaseException) -> str:
    """Return the name of an exception's class, or of the class that it stands in for."""
    return (isinstance(error, StepFailedError) and error.type_name) or type(error).__name__


def chain_of(error: BaseException) -> Iterator[BaseException]:
    """Yield an exception and those that it holds: its cause, its context, a group's members."""
    seen: set[int] = set()
    todo: list[BaseException | None] = [error]
    while todo:
        one = todo.pop()
        if one is not None and id(one) not in seen:
            seen.add(id(one))
            yield one
            todo += [one.__cause__, one.__context__]
            if issubclass(type(one), BaseExceptionGroup):  # `__class__` may raise
                todo += cast("BaseExceptionGroup[BaseException]", one).exceptions


def lost_value(what: str) -> ReplayError:
    """Return the error for a part of an exception that the handler uses, but the journal lacks."""
    return ReplayError(
        f"{what} is not plain data, so it was not recorded. Handle the exception inside the step,"
        " and return or raise what the handler needs. Then run the step again with"
        " `coord task retry --from STEP`"
    )


class Unwinding(asyncio.CancelledError, TaskSuspended):
    """The suspension of a coroutine. As a cancellation, it cannot become a result of `gather`."""
