"""Functions become tasks: their payloads, their options, and what is wrong with them."""

from __future__ import annotations

import dataclasses
import datetime
import enum
import json
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any
from uuid import UUID

import pydantic
import pytest

from agentnode import (
    Agent,
    Concurrency,
    Context,
    NotConnectedError,
    PermanentError,
    Rate,
    Retry,
    SideEffectNotDoneError,
    TaskContext,
    key,
)
from agentnode.handler.registry import Handler
from coord.client import ConcurrencyStrategy, OnExhausted, TaskSpec


@dataclass
class Order:
    item: str
    user: User


class User(pydantic.BaseModel):
    name: str
    since: datetime.date = datetime.date(2024, 1, 1)


class Odd: ...


ADA = User(name="ada")


def handler_of(agent: Agent) -> Handler:
    (handler,) = agent.registry
    return handler


def travelled(spec: TaskSpec, agent: Agent) -> Any:
    """What the handler returns for this task."""
    return handler_of(agent).call(spec.payload, "context")


def alone(text: str) -> object:
    return text


def in_context(ctx: TaskContext, text: str) -> object:
    return ctx, text


def several(text: str, order: Order, *, when: datetime.datetime, times: int = 2) -> object:
    return text, order, when, times


def raw(data: bytes = b"default") -> object:
    return data


def nothing() -> object:
    return "ran"


def untyped(ctx, value):  # type: ignore[no-untyped-def]
    return ctx, value


NOON = datetime.datetime(2024, 1, 1, 12, tzinfo=datetime.UTC)


@pytest.mark.parametrize(
    ("function", "args", "kwargs", "payload", "result"),
    [
        (alone, ("hé",), {}, "hé", "hé"),
        (alone, (), {"text": "a"}, "a", "a"),
        (in_context, ("a",), {}, "a", ("context", "a")),
        (untyped, ([1, None],), {}, [1, None], ("context", [1, None])),
        (
            several,
            ("a", Order("bolt", ADA)),
            {"when": NOON},
            {
                "text": "a",
                "order": {"item": "bolt", "user": {"name": "ada", "since": "2024-01-01"}},
                "when": "2024-01-01T12:00:00Z",
                "times": 2,
            },
            ("a", Order("bolt", ADA), NOON, 2),
        ),
    ],
)
def test_arguments_travel_as_json(
    function: Callable[..., Any], args: Any, kwargs: Any, payload: Any, result: Any
) -> None:
    agent = Agent()
    spec = agent.task()(function).spec(*args, **kwargs)
    assert json.loads(spec.payload) == payload
    assert travelled(spec, agent) == result
    assert (spec.queue, spec.type) == ("default", function.__name__)


def test_bytes_travel_as_they_are() -> None:
    agent = Agent()
    task = agent.task()(raw)
    for data in (b"\xff", b""):
        assert task.spec(data).payload == data
        assert travelled(task.spec(data), agent) == data
    assert travelled(task.spec(), agent) == b"default"


def test_a_function_without_arguments_runs_for_any_payload() -> None:
    agent = Agent()
    assert agent.task()(nothing).spec().payload == b""
    for payload in (b"", b"null", b"{broken"):
        assert handler_of(agent).call(payload, None) == "ran"


def test_payloads_from_elsewhere() -> None:
    def render(page: str, *, scale: float = 1, colour: bool = True) -> object:
        return page, scale, colour

    def wait(seconds: int = 5) -> object:
        return seconds

    agents = Agent(), Agent()
    for agent, function in zip(agents, (render, wait), strict=True):
        agent.task()(function)
    call = handler_of(agents[0]).call
    assert call(b'{"page": "a"}', None) == ("a", 1, True)
    assert call(b'["a"]', None) == ("a", 1, True)
    assert call(b'"a"', None) == ("a", 1, True)
    for payload, problem in (
        (b"", 'Missing required argument at ["page"]'),
        (b'{"page": "a", "size": 3}', 'Unexpected keyword argument at ["size"]'),
        (b'{"page": 3}', 'valid string at ["page"]'),
        (b"3", "must be an array or an object"),
        (b"{", "Invalid JSON"),
    ):
        with pytest.raises(PermanentError, match="is not valid for handler 'render'") as caught:
            call(payload, None)
        assert problem in str(caught.value)
    assert handler_of(agents[1]).call(b"", None) == 5
    assert handler_of(agents[1]).call(b"3", None) == 3


def packed() -> bytes:
    return b"\xff"


def mistyped() -> bytes:
    return "text"  # type: ignore[return-value]


def unannounced() -> bytes | None:
    return b"a"


def booked() -> Order:
    return Order("bolt", ADA)


@pytest.mark.parametrize(
    ("function", "data"),
    [
        (packed, b"\xff"),
        (booked, b'{"item":"bolt","user":{"name":"ada","since"\t:"2024-01-01"}}'),
    ],
)
def test_results_travel_as_the_annotation_says(function: Any, data: bytes) -> None:
    agent = Agent()
    agent.task()(function)
    assert handler_of(agent).encode(function()) == data


@pytest.mark.parametrize(
    ("function", "problem"),
    [(mistyped, "bytes are expected, not str"), (unannounced, "must be annotated with `-> bytes`")],
)
def test_results_that_their_readers_could_not_read_are_refused(function: Any, problem: str) -> None:
    agent = Agent()
    agent.task()(function)
    with pytest.raises(PermanentError, match=problem):
        handler_of(agent).encode(function())


class Colour(enum.StrEnum):
    RED = "red"


def test_options_become_those_of_the_task() -> None:
    agent = Agent(queue="own")

    @agent.task(
        name="books.order",
        retry=Retry(5, backoff_initial_ms=10, on_exhausted=OnExhausted.PAUSE),
        concurrency=Concurrency(
            key("order.user.name"), limit=2, strategy=ConcurrencyStrategy.REPLACE
        ),
        fairness=lambda number: number,
        affinity=key("order.item"),
        rate=Rate(10),
        attempt_timeout_ms=1_000,
        requires=["zone=eu"],
        resources={"gpu": 1},
        limits={"api": 2},
        labels={"a": "b"},
    )
    def book(order: Order, number: int) -> None: ...

    spec = book.spec(Order("bolt", ADA), 7)
    assert dataclasses.replace(spec, payload=b"") == TaskSpec(
        "own",
        type="books.order",
        max_attempts=5,
        backoff_initial_ms=10,
        on_exhausted=OnExhausted.PAUSE,
        concurrency_key="ada",
        concurrency_limit=2,
        concurrency_strategy=ConcurrencyStrategy.REPLACE,
        fairness_key="7",
        affinity_key="bolt",
        attempt_timeout_ms=1_000,
        requires=["zone=eu"],
        resources={"gpu": 1},
        limits={"api": 2, "own/books.order": 1},
        labels={"a": "b"},
    )
    handler = handler_of(agent)
    assert (handler.name, handler.queue, handler.timeout_ms) == ("books.order", "own", 1_000)


def test_other_options_for_some_tasks_leave_the_function_as_it_was() -> None:
    agent = Agent()
    book = agent.task(queue="slow", retry=Retry(5), concurrency=3)(alone)
    quick = book.options(queue="quick", max_attempts=1, idempotency_key="k", fairness=key("text"))
    spec = quick.spec("a")
    assert (spec.queue, spec.max_attempts, spec.idempotency_key) == ("quick", 1, "k")
    assert (spec.fairness_key, spec.concurrency_key, spec.concurrency_limit) == ("a", "alone", 3)
    assert book.spec("a").queue == "slow"
    assert quick.options(concurrency_key="all").spec("a").concurrency_key == "all"


@pytest.mark.parametrize(
    ("value", "found"),
    [("a", "a"), (7, "7"), (UUID(int=1), str(UUID(int=1))), (Colour.RED, "red"), (None, "")],
)
def test_values_that_are_keys(value: object, found: str) -> None:
    agent = Agent()

    def source() -> Any:
        return value

    rule = Concurrency(source, limit=2)
    options = {"fairness": source, "affinity": source, "affinity_wait_ms": 5}
    task = agent.task(concurrency=rule, **options)(nothing)
    spec = task.spec()
    assert (spec.fairness_key, spec.concurrency_key, spec.affinity_key) == (found,) * 3
    assert (spec.concurrency_limit, spec.affinity_wait_ms) == ((2, 5) if found else (0, 0))


@pytest.mark.parametrize(
    ("path", "value", "problem"),
    [
        ("value", [1], 'key("value") is a list, but a key must be a string or an integer'),
        ("value", True, "is a bool"),
        ("value", 1.5, "is a float"),
        ("value.name", "a", "key(\"value.name\"): a str has no 'name'"),
        ("value.name.x", {"name": {}}, "a dict has no 'x'"),
    ],
)
def test_values_that_are_no_keys(path: str, value: object, problem: str) -> None:
    def task(value): ...  # type: ignore[no-untyped-def]

    with pytest.raises(TypeError) as caught:
        Agent().task(fairness=key(path))(task).spec(value)
    assert str(caught.value).startswith("task: ")
    assert problem in str(caught.value)


def unnamed(*texts: str) -> None: ...


def context_last(text: str, ctx: Context) -> None: ...


async def wrong_context(ctx: TaskContext) -> None: ...


async def generator() -> Any:
    yield 1


class Service:
    def method(self, text: str) -> None: ...


@pytest.mark.parametrize(
    ("options", "function", "problem"),
    [
        ({"prioritty": 3}, alone, "unknown option 'prioritty'; did you mean 'priority'?"),
        ({"timeout_ms": 3}, alone, "unknown option 'timeout_ms': use attempt_timeout_ms="),
        ({"type": "t"}, alone, "unknown option 'type': a task's type is its name"),
        ({"priority": "high"}, alone, "priority='high': Input should be a valid integer"),
        ({"requires": "gpu"}, alone, "requires='gpu'"),
        ({"retry": 5}, alone, "retry must be a Retry, not 5"),
        ({"retry": Retry("5")}, alone, "max_attempts='5'"),  # type: ignore[arg-type]
        ({"retry": Retry(5), "max_attempts": 3}, alone, "max_attempts is given twice"),
        ({"concurrency": key("text")}, alone, "concurrency must be a Concurrency, not"),
        ({"concurrency": 0}, alone, "would prevent any task from running"),
        ({"rate": 5}, alone, "rate must be a Rate, not 5"),
        ({"affinity": "text"}, alone, 'write key("text") to use an argument'),
        ({"fairness": "text"}, alone, 'write key("text") to use an argument'),
        ({"fairness": 3}, alone, 'a key must be key("argument") or a function, not 3'),
        ({"fairness": key("user")}, alone, "no argument is named 'user'; available: text"),
        ({"fairness": key("user")}, alone, 'For a field of it, write key("text.user")'),
        ({"fairness": lambda user: user}, alone, "no argument is named 'user'"),
        ({"idempotency_key": "a"}, alone, "f.options(idempotency_key=...)"),
        ({}, Odd, "a task must be a function, not"),
        ({}, Service.method, "a plain function, not a method"),
        ({}, unnamed, "take a list or a dict instead of *texts"),
        ({}, context_last, "the context must be the first"),
        ({}, wrong_context, "an async task takes a Context"),
        ({}, generator, "cannot be an async generator"),
    ],
)
def test_what_cannot_be_a_task_is_refused_at_once(
    options: Any, function: Any, problem: str
) -> None:
    agent = Agent()
    with pytest.raises((TypeError, ValueError)) as caught:
        agent.task(**options)(function)
    assert problem in str(caught.value)
    assert len(agent.registry) == 0


def test_a_decorator_without_parentheses_and_a_name_used_twice() -> None:
    agent = Agent()
    with pytest.raises(TypeError, match="with parentheses"):
        agent.task(alone)  # type: ignore[arg-type]
    agent.task()(alone)
    with pytest.raises(ValueError, match="two handlers are named 'alone'"):
        agent.task()(alone)


def odd(value: Odd) -> None: ...


def unknown(value: Nowhere) -> None: ...  # type: ignore[name-defined]  # noqa: F821


@pytest.mark.parametrize(
    ("function", "args", "problem"),
    [
        (alone, (), "alone: missing a required argument: 'text'"),
        (alone, ("a", "b"), "alone: too many positional arguments"),
        (alone, (3,), "alone: the argument 'text' cannot be sent: Input should be a valid string"),
        (several, ("a", ADA), "argument: 'when'"),
        (raw, ("text",), "bytes are expected, not str"),
        (untyped, (Odd(),), "has no JSON form (Unable to serialize unknown type"),
        (untyped, (float("nan"),), "has no JSON form (NaN is not JSON)"),
        (lambda data, n: n, (b"\xff", 1), "bytes must be the only argument"),
        (odd, (Odd(),), "cannot be sent"),
        (unknown, (1,), "name 'Nowhere' is not defined"),
    ],
)
def test_wrong_arguments_are_refused_where_they_are_given(
    function: Any, args: Any, problem: str
) -> None:
    with pytest.raises(TypeError) as caught:
        Agent().task(name="" if function.__name__ != "<lambda>" else "f")(function).spec(*args)
    assert problem in str(caught.value)


async def test_a_map_says_which_item_is_wrong() -> None:
    task = Agent().task()(alone)
    with pytest.raises(TypeError, match=r"alone: .*valid string.* \(item 1\)"):
        await task.map(["a", 3])  # type: ignore[list-item]
    with pytest.raises(TypeError, match="an iterable of items, not a single str"):
        await task.map("abc")


async def test_without_a_cluster_the_error_says_how_to_name_one(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.delenv("COORD_ENDPOINTS", raising=False)
    task = Agent().task()(alone)
    for call in (task.submit("a"), task.map(["a"]), task.handle("t1").result()):
        with pytest.raises(NotConnectedError, match=r"agent\.connect.*COORD_ENDPOINTS"):
            await call


def refuse() -> str:
    raise SideEffectNotDoneError


def test_calls_run_the_function_where_it_is() -> None:
    @Agent().task()
    def book(ctx: TaskContext, order: str) -> list[object]:
        """Book it."""
        ctx.report_progress(0.5)
        ctx.emit(order)
        ctx.step(ctx.save_checkpoint, {"order": order})
        ctx.flush()
        with ctx.limit("api"):
            first = ctx.once("book", order.upper)
        with pytest.raises(SideEffectNotDoneError):
            ctx.once("bill", refuse)
        again = ctx.once("book", order.upper), ctx.once("invoice", lambda: "done")
        return [first, *again, ctx.step(str.title, order), ctx.is_cancelled, ctx.type]

    assert book("bolt") == ["BOLT", "BOLT", "done", "Bolt", False, "book"]
    assert (book.__name__, book.__doc__, repr(book)) == ("book", "Book it.", "<task 'book'>")


def test_a_step_may_be_another_task_function() -> None:
    agent = Agent()

    @agent.task()
    def order(item: str) -> Order:
        return Order(item, ADA)

    @agent.task()
    def book(ctx: TaskContext) -> Order:
        return ctx.step(order, "bolt")

    assert book() == Order("bolt", ADA)


async def test_calls_of_coroutines_run_them_where_they_are() -> None:
    @Agent().task()
    async def book(ctx: Context, order: str) -> list[object]:
        async def act() -> str:
            return order.upper()

        ctx.report_progress(0.5)
        await ctx.flush()
        async with ctx.limit("api"):
            return [await ctx.once("book", act), await ctx.once("book", act), await ctx.step(act)]

    assert await book("bolt") == ["BOLT", "BOLT", "BOLT"]
