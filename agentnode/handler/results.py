"""The values that workflow tasks return and receive."""

from __future__ import annotations

import asyncio
import base64
import json
import types
import typing
from collections.abc import (
    AsyncIterator,
    Callable,
    Iterable,
    Iterator,
    Mapping,
    Sequence,
)
from dataclasses import field
from typing import TYPE_CHECKING, Any, Final, Generic, TypeVar

from pydantic import GetCoreSchemaHandler
from pydantic_core import CoreSchema, core_schema

from agentnode.base.values import ValueType
from agentnode.errors import PermanentError
from agentnode.handler.workflow_input import Given
from coord.client import Delivery, LockGrant, NewMessage
from coord.client.serializer.doubts import doubt
from coord.client.serializer.schemas import VIEW
from coord.common.records import dataclass
from coord.workflow.arguments import json_list
from coord.workflow.sparing import is_caller_spared

if TYPE_CHECKING:
    from coord.client.sync.by_hand.locks import LockGrant as BlockingGrant

T = TypeVar("T")

_MISSING: Final[Any] = object()  # in place of the result of an item that has failed


@dataclass(frozen=True, slots=True)
class Item:
    """A map item with scheduling options for its task: a tenant, and costs for named limits."""

    value: Any
    fairness_key: str = ""
    limits: Mapping[str, int] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class Result(Generic[T]):
    """A task result with extra data for its workflow: `items` for maps, and `facts` for conditions.

        return Result(plan, items=plan.urls, facts={"pages": len(plan.urls)})

    Each item becomes the first argument of a mapped task. Without `items`, maps iterate over the
    value if it is a list. Facts are strings, numbers or booleans.

    `signals` maps signal names to values to send to the task's workflow, and `releases` lists locks
    to release. Any task, in a workflow or not, can list messages to topics in `publishes`, pairs of
    a mailbox and a value in `sends`, and deliveries to acknowledge in `acks`. Everything is
    committed atomically with the result.
    """

    value: T
    items: Iterable[Any] | None = None
    facts: Mapping[str, str | int | float | bool] = field(default_factory=dict)
    signals: Mapping[str, Any] = field(default_factory=dict)
    releases: Sequence[LockGrant | BlockingGrant] = ()
    publishes: Sequence[NewMessage] = ()
    sends: Sequence[tuple[str, Any]] = ()
    acks: Sequence[Delivery] = ()


class Results(Generic[T]):
    """The results of a map, in item order.

        async for page in pages: ...

    Results that are too large to arrive with the task are fetched as you iterate. A plain `for`
    loop also works, except in a coroutine when results still have to be fetched (see `is_here`).

    If an item has failed, iteration raises PermanentError and `len` raises TypeError, because later
    results would be paired with the wrong items. Use `indexed`, or `all(skip_failed=True)`.

    None is a valid task result. It marks a missing result only in the constructor's `values`, which
    is meant for tests.
    """

    def __init__(self, values: Iterable[T | None]) -> None:
        self._here: Sequence[T] | None = [_MISSING if one is None else one for one in values]
        self._count = len(self._here)
        self._has_missing: bool | None = None  # None until the results have been checked
        self._was_counted = False  # `len` has answered while no result was known to be missing
        self._fetch: Callable[[], AsyncIterator[T]] | None = None
        self._loop: asyncio.AbstractEventLoop | None = None

    @classmethod
    def _of(cls, values: Iterable[T]) -> Results[T]:
        """Return results among which None is a value."""
        found = cls(())
        found._here = [*values]
        found._count = len(found._here)
        return found

    @classmethod
    def _of_json(cls, values: list[T]) -> Results[T]:
        if any(one is None for one in values):
            doubt(
                "Results[X | None] read a null in a JSON list as a result. Across a child workflow,"
                " a failed item is null too: return a value other than None, and use Results[X]",
                "agentnode",
            )
        return cls._of(values)

    @classmethod
    def given(cls, many: Given, kind: ValueType) -> Results[T]:
        """Create a `Results` that fetches the values on demand if they did not arrive with the
        task."""

        def value(data: bytes | None) -> Any:
            return _MISSING if data is None else kind.receive(data)

        async def fetch() -> AsyncIterator[T]:
            async for data in many.all():
                yield value(data)

        found = cls(())
        found._count, found._fetch, found._loop = many.count, fetch, many.loop
        found._here = None
        if many.here is not None:
            found._here = [value(data) for data in many.here]
        return found

    def __repr__(self) -> str:
        return f"<{self._count} results>"

    def __len__(self) -> int:
        """The number of results. Raises TypeError if an item has failed. If the results have yet to
        be fetched, fetching them raises that error instead."""
        if self._has_missing is None and self._here is not None:
            self._has_missing = any(one is _MISSING for one in self._here)
        self._was_counted = not self._has_missing
        if self._has_missing:
            self._refuse_len()
        return self._count

    def _refuse_len(self) -> None:
        if not is_caller_spared():
            raise TypeError(
                f"len() of these results is ambiguous, because some of the {self._count} items have"
                " failed. Use `len(await results.all(skip_failed=True))` for the number of results,"
                " or `results.total` for the number of items"
            )

    def _refuse_gap(self, index: int) -> None:
        if not is_caller_spared():
            raise PermanentError(
                f"the item at index {index} of {self._count} has no result, so later results would"
                " be paired with the wrong items. Use `results.indexed()` to get each result with"
                " its index, or `await results.all(skip_failed=True)` to omit failed items. A"
                " parameter annotated as `list[T | None]` gets None for them"
            )

    def __bool__(self) -> bool:
        return self._count > 0

    @property
    def total(self) -> int:
        """The number of items, including those whose result is missing."""
        return self._count

    @property
    def is_here(self) -> bool:
        """True if all results arrived with the task, so none need to be fetched."""
        return self._here is not None

    async def __aiter__(self) -> AsyncIterator[T]:
        index = 0
        async for value in self._all():
            if value is _MISSING:
                self._refuse_gap(index)
            else:
                yield value
            index += 1

    async def all(self, *, skip_failed: bool = False) -> list[T]:
        """Return all results. Raises PermanentError if an item has failed, unless `skip_failed`
        omits such items. Positions in the list then no longer match those of the items."""
        if skip_failed:
            return [value async for _, value in self.indexed()]
        return [value async for value in self]

    async def indexed(self) -> AsyncIterator[tuple[int, T]]:
        """Yield each result with the index of its item. Failed items are omitted."""
        index = 0
        async for value in self._all():
            if value is not _MISSING:
                yield index, value
            index += 1

    async def missing(self) -> list[int]:
        """Return the indexes of the missing results."""
        values = [value async for value in self._all()]
        return [index for index, value in enumerate(values) if value is _MISSING]

    async def _all(self) -> AsyncIterator[T]:
        if self._here is None:
            assert self._fetch is not None
            async for one in self._fetch():
                if one is _MISSING:
                    self._has_missing = True
                    if self._was_counted:
                        self._refuse_len()
                yield one
        for one in self._here or ():
            yield one

    def __iter__(self) -> Iterator[T]:
        if self._here is not None:
            for index, value in enumerate(self._here):
                if value is _MISSING:
                    self._refuse_gap(index)
            return iter([value for value in self._here if value is not _MISSING])
        if _is_on_a_loop():
            raise RuntimeError(
                f"these {self._count} results must be fetched: use `async for` or `await "
                "results.all()`"
            )
        assert self._loop is not None
        return iter(asyncio.run_coroutine_threadsafe(self.all(), self._loop).result())

    @classmethod
    def __get_pydantic_core_schema__(cls, source: Any, handler: GetCoreSchemaHandler) -> CoreSchema:
        """Let pydantic accept a plain list, so that callers can supply the results directly."""
        (kind,) = typing.get_args(source) or (Any,)
        values = core_schema.list_schema(core_schema.nullable_schema(handler.generate_schema(kind)))
        # JSON has null for both None and a missing result, so the annotation decides.
        is_optional = kind in (None, type(None)) or type(None) in typing.get_args(kind)
        is_union = typing.get_origin(kind) in (None, types.UnionType)
        make = cls._of_json if is_optional and is_union else cls
        of_list = core_schema.no_info_after_validator_function(make, values)
        return core_schema.json_or_python_schema(
            of_list,
            core_schema.union_schema([core_schema.is_instance_schema(cls), of_list]),
            metadata={VIEW: _as_list},
            serialization=core_schema.plain_serializer_function_ser_schema(_as_list),
        )


def value_type(returns: Any) -> ValueType:
    """Return the type of the value that a function with this return annotation commits."""
    if returns is Result or typing.get_origin(returns) is Result:
        (returns,) = typing.get_args(returns) or (Any,)
    return ValueType(returns)


def element_type(annotation: Any) -> ValueType | None:
    """Return the type of each result, if an annotation is `Results`."""
    if annotation is not Results and typing.get_origin(annotation) is not Results:
        return None
    (kind,) = typing.get_args(annotation) or (Any,)
    return ValueType(kind)


def packed(kind: ValueType, results: Sequence[bytes | None]) -> bytes:
    """Return a list of results as one value, which `unpacked` reads as this type. It is a JSON
    list if that can hold them: bytes are not JSON, and null would also mean a missing result."""
    each = element_type(kind.annotation)
    if each is None or not (each.is_raw or b"null" in results or b"" in results):
        return json_list(results)
    encoded = [None if one is None else base64.b64encode(one).decode() for one in results]
    return json.dumps({"results": encoded}).encode()


def unpacked(kind: ValueType, data: bytes) -> Any:
    """Return the result of a workflow as this type. Raises ValueError if it does not match."""
    each = element_type(kind.annotation)
    if each is None or not data.startswith((b'{"results"', b"[")):
        return kind.read(data)
    if data.startswith(b"["):
        return Results(kind.read(data)._here)
    found = json.loads(data)["results"]
    return Results._of(
        _MISSING if one is None else each.read(base64.b64decode(one)) for one in found
    )


def parts_of(kind: ValueType, data: bytes) -> list[tuple[Any, bytes]]:
    """Return the values that `unpacked` reads, each with its annotation."""
    each = element_type(kind.annotation)
    if each is None or not data.startswith(b'{"results"'):
        return [(kind.annotation, data)]
    found = json.loads(data)["results"]
    return [(each.annotation, base64.b64decode(one)) for one in found if one is not None]


def _as_list(results: object) -> object:
    if not isinstance(results, Results):
        return results
    if results._here is None:
        raise ValueError(
            "results that have not been fetched cannot be sent: fetch them and send the values"
        )
    return [None if one is _MISSING else one for one in results._here]


def _is_on_a_loop() -> bool:
    try:
        asyncio.get_running_loop()
    except RuntimeError:
        return False
    return True
