"""Ordinary annotations in tasks and steps."""

# ruff: noqa: F811
from collections.abc import AsyncIterable, AsyncIterator, Generator, Iterable, Iterator
from dataclasses import dataclass, field
from datetime import date
from itertools import islice
from typing import Annotated, Generic, NotRequired, Protocol, TypedDict, TypeVar

import pydantic
import pytest

from agentnode import Agent, Context
from agentnode.replay.journal.call import effect_of
from coord.client.serializer.typed import ValueType
from tests.support.strict import act, app, world  # noqa: F401

T = TypeVar("T")
DAY = date(2030, 1, 2)


class Line(TypedDict):
    due: date
    parts: NotRequired[list[Line]]


class Note(Line, total=False):
    text: str | Iterable[Line]


class Page(TypedDict, Generic[T]):
    items: list[T]


class Unresolved(TypedDict):
    part: Unknown  # noqa: F821


@dataclass
class Order:
    line: Line
    earlier: Order | None = None


@dataclass(slots=True, frozen=True)
class Box(Generic[T]):
    item: T
    orders: Annotated[list[Order], pydantic.Field(max_length=2)] = field(default_factory=list)


class Batch(pydantic.BaseModel):
    days: Iterable[date]


class Row(Protocol):
    def keys(self): ...


@pytest.mark.parametrize(
    ("annotation", "value"),
    [
        (Line, {"due": DAY, "parts": [{"due": DAY}]}),
        (list[Note] | None, [{"due": DAY, "text": "a"}, {"due": DAY, "text": [{"due": DAY}]}]),
        (tuple[Page[date], Page[str]], ({"items": [DAY]}, {"items": ["2030-01-02"]})),
        (Order, Order({"due": DAY}, Order({"due": DAY}))),
        (Box[Line], Box({"due": DAY}, [Order({"due": DAY})])),
        (Batch, Batch(days=[DAY])),
        (Iterable[Line], [{"due": DAY}]),
        (frozendict[str, date], frozendict(a=DAY)),
    ],
)
async def test_a_value_arrives_equal_in_tasks_and_steps(cluster, annotation, value):
    agent = Agent()

    def echo(given) -> annotation:
        return given

    @agent.task()
    async def work(ctx: Context, given: annotation, wait_ms: int) -> annotation:
        echoed = await ctx.step(echo, given)
        await ctx.sleep(wait_ms)
        assert given == echoed == value
        return echoed

    cluster.work(agent)
    assert await (await work.submit(value, 60_000)).result() == value


def test_a_typed_dict_is_validated_and_has_a_json_schema():
    with pytest.raises(ValueError, match="Field required"):
        ValueType(Note).write({"text": "a"})
    with pytest.raises(ValueError, match="'other' would be dropped"):
        ValueType(Note).write({"due": DAY, "other": 1})
    assert pydantic.TypeAdapter(Note).json_schema()["required"] == ["due"]


def test_a_generator_stays_an_iterator():
    kind, note = ValueType(Generator[Note]), {"due": DAY, "text": [{"due": DAY}]}
    assert next(kind.read(kind.write([note]))) == note


def returning(annotation, value):
    def load() -> annotation:
        act("load")
        return value

    return load


async def load_and_wait(ctx, load):
    loaded = await ctx.step(load)
    await ctx.sleep(30_000)
    return loaded


@pytest.mark.parametrize("annotation", [Row, list[Row] | None, Row | Iterator[str]])
async def test_a_step_without_a_schema_returns_plain_json(app, annotation):
    await app.deploy(load_and_wait, returning(annotation, [{"a": 1}]))
    assert (await app.result(), world.ledger) == ([{"a": 1}], ["load"])


async def test_its_other_outcomes_are_kept_for_a_corrected_annotation(app):
    async def is_restored(ctx, load):
        return await load_and_wait(ctx, load) == Line(due=DAY)

    await app.deploy(is_restored, returning(Row, {"due": DAY}))
    assert "must be plain JSON, which a value of type date is not" in await app.error()
    await app.deploy(is_restored, returning(Line, {"due": DAY}))
    await app.retry()
    assert (await app.result(), world.ledger) == (True, ["load"])


@pytest.mark.parametrize(
    ("annotation", "error"),
    [
        ("Unknown", "cannot be used"),
        (Unresolved, "cannot be used"),
        (Iterator[str], "returns a stream"),
        (AsyncIterator[str], "returns a stream"),
        (AsyncIterable[str], "returns a stream"),
    ],
)
async def test_unknown_names_and_streams_are_refused_before_the_call(app, annotation, error):
    await app.deploy(load_and_wait, returning(annotation, 1))
    assert error in await app.error()
    assert world.ledger == []


async def test_an_effect_without_a_schema_is_refused_before_the_call(app):
    async def work(ctx):
        await ctx.once(returning(Row, 1), key="pay")

    await app.deploy(work)
    assert "the return annotation of 'pay' cannot be used" in await app.error()
    assert world.ledger == []


def quote(order) -> int:
    return order["amount"]


async def test_a_frozendict_identifies_its_call(app):
    async def work(ctx, amounts):
        quotes = {one: await ctx.step(quote, frozendict(amount=one)) for one in amounts}
        await ctx.wait("go")
        return [quotes[10], quotes[999]]

    await app.deploy(work, [10, 999])
    await app.deploy(work, [999, 10])
    await app.signal()
    assert "step 'quote' with other data" in await app.parked()


async def test_a_change_inside_a_frozendict_is_not_lost(app):
    async def work(ctx):
        await ctx.step(
            lambda one: one["items"].append("tea"), order := frozendict(items=[]), key="add"
        )
        await ctx.sleep(30_000)
        return order["items"]

    await app.deploy(work)
    assert "changed its argument 'one'" in await app.error()


async def test_callbacks_may_name_types_that_only_type_checkers_know(app):
    names = {"seen": (seen := set())}
    exec("def timed(operation) -> Unknown: yield seen.add('timed')", names)
    exec("def redact(name, inputs: Unknown): seen.add('redact')", names)

    async def work(ctx):
        return await ctx.step(act, "load")

    await app.deploy(work, middleware=[names["timed"]], record_inputs=names["redact"])
    assert (await app.result(), seen) == ("load", {"timed", "redact"})
    assert effect_of(names["redact"], (), {}, "too few arguments").had_no_effect(TypeError())


@pytest.mark.parametrize(("fixed", "batches"), [(False, [[1, 2]] * 3), (True, [[1, 2], [3]])])
async def test_a_batching_loop_needs_iter_as_the_upgrade_page_says(cluster, fixed, batches):
    agent = Agent()

    @agent.task()
    async def load(rows: Iterable[int]) -> list[list[int]]:
        found = []
        if fixed:
            rows = iter(rows)
        while len(found) < 3 and (batch := list(islice(rows, 2))):
            found.append(batch)
        return found

    cluster.work(agent)
    assert await (await load.submit([1, 2, 3])).result() == batches
