"""Steps whose return type is one of their arguments, and mocks of annotated steps."""

import asyncio
import functools
from dataclasses import dataclass
from typing import Annotated, Literal, TypeForm, TypeVar
from unittest.mock import Mock, create_autospec, patch

import pytest
from pydantic import BaseModel, TypeAdapter

from tests.support.strict import act, claiming_as_last_release, world

Bound = TypeVar("Bound", bound=BaseModel)


class Invoice(BaseModel):
    cents: int

    @classmethod
    def load[T](cls: type[T]) -> T:
        return parse(cls)


class Refund(BaseModel):
    cents: int


class Page[T](BaseModel):
    items: list[T]


@dataclass
class Answer[T]:
    value: T


type Invoices = list[Invoice]
type Refunds = list[Refund]
ONE, TEXT = Invoice(cents=1), '{"cents": 1}'


def parse(schema, text=TEXT):
    act("ask")
    return TypeAdapter(schema).validate_json(text)


def ask[T](text: str, schema: type[T]) -> T:
    return parse(schema, text)


def ask_bound(schema: type[Bound], unknown: Undefined = None) -> Bound:  # noqa: F821
    return parse(schema)


def ask_form[T](schema: TypeForm[T]) -> T:
    return parse(schema)


def ask_list[T](*, schema: type[T] = Invoice) -> list[T]:
    return [parse(schema)]


def ask_optional[T](schema: type[T] | None = None) -> T | None:
    return parse(schema) if schema else parse(None, "null")


def ask_page[T](schema: type[T]) -> list[Page[T]]:
    return [Page(items=[parse(schema)])]


def ask_answer[T](schema: type[T]) -> Answer[T]:
    return Answer(parse(schema))


class Model:
    async def ask[T](self, schema: type[T]) -> T:
        return parse(schema)

    async def invoice(self) -> Invoice:
        raise AssertionError

    def invoices(self) -> list[Invoice]:
        raise AssertionError


async def analyze(text: str) -> Invoice:
    raise AssertionError


class Extractor[T]:
    def __init__(self, schema: type[T]):
        self._schema = schema

    def run(self) -> T:
        return parse(self._schema)

    async def __call__(self) -> list[T]:
        return [self.run()]


class Fixed[T]:
    def run(self, text=TEXT, schema=Invoice) -> T:
        return parse(schema, text)


class Many[U](Fixed[list[U]]): ...


class OfInvoices(Many[Invoice]): ...


@dataclass
class Declared[T]:
    schema: type[T]

    def run(self) -> T | None:
        return parse(self.schema)


class Configured[T](BaseModel):
    def run(self) -> T:
        return parse(Invoice)


CALLS = {
    "class argument": (lambda ctx: ctx.step(Fixed[Invoice]().run), ONE),
    "constructor": (lambda ctx: ctx.step(Extractor(Invoice).run), ONE),
    "both": (lambda ctx: ctx.once(Extractor[Invoice](Invoice).run, key="k"), ONE),
    "callable object": (lambda ctx: ctx.step(Extractor(Invoice), key="k"), [ONE]),
    "base class": (lambda ctx: ctx.step(OfInvoices().run, f"[{TEXT}]", list[Invoice]), [ONE]),
    "attribute": (lambda ctx: ctx.step(Declared(Invoice).run), ONE),
    "generic model": (lambda ctx: ctx.step(Configured[Invoice]().run), ONE),
    "positional": (lambda ctx: ctx.step(ask, TEXT, Invoice), ONE),
    "keyword": (lambda ctx: ctx.step(ask, TEXT, schema=Invoice), ONE),
    "quoted": (lambda ctx: ctx.step(ask_bound, Invoice), ONE),
    "type form": (lambda ctx: ctx.step(ask_form, Invoice | None), ONE),
    "default": (lambda ctx: ctx.step(ask_list), [ONE]),
    "optional": (lambda ctx: ctx.step(ask_optional, Invoice), ONE),
    "omitted": (lambda ctx: ctx.step(ask_optional), None),
    "model": (lambda ctx: ctx.step(ask_page, Invoice), [Page(items=[ONE])]),
    "dataclass": (lambda ctx: ctx.step(ask_answer, Invoice), Answer(ONE)),
    "list": (lambda ctx: ctx.step(ask, f"[{TEXT}]", list[Invoice]), [ONE]),
    "alias": (lambda ctx: ctx.step(ask, f"[{TEXT}]", Invoices), [ONE]),
    "partial": (lambda ctx: ctx.step(functools.partial(ask, TEXT, Invoice)), ONE),
    "method": (lambda ctx: ctx.step(Model().ask, Invoice), ONE),
    "class method": (lambda ctx: ctx.step(Invoice.load), ONE),
    "effect": (lambda ctx: ctx.once(ask, TEXT, Invoice, key="k"), ONE),
}


async def seen_by(app, call):
    """Return what the first execution and a replay get from a call."""
    seen = []

    async def body(ctx):
        seen.append(await call(ctx))
        await ctx.wait("go")

    await app.deploy(body)
    assert not (await app.get()).last_error
    await app.signal()
    await app.result()
    return seen


@pytest.mark.parametrize("name", CALLS)
async def test_a_step_returns_the_type_that_it_was_given(app, name):
    call, expected = CALLS[name]
    assert await seen_by(app, call) == [expected] * 2
    assert world.ledger == ["ask"]


async def test_each_call_has_its_own_type_also_in_a_thread(app):
    def body(ctx):
        return [type(ctx.step(ask, TEXT, one)).__name__ for one in (Invoice, Refund)]

    await app.deploy(body)
    assert await app.result() == ["Invoice", "Refund"]


async def test_a_value_of_another_type_is_an_error(app):
    def wrong[T](schema: type[T]) -> T:
        return "text"

    async def body(ctx):
        await ctx.step(wrong, Invoice)

    await app.deploy(body)
    assert "does not match its return annotation" in await app.error()


async def test_a_model_is_refused_if_nothing_names_its_type(app):
    async def body(ctx):
        await ctx.step(Fixed().run)

    await app.deploy(body)
    assert "a value of type Invoice has no annotation" in await app.error()


@pytest.mark.parametrize("name", ["positional", "both"])
async def test_a_run_of_the_last_release_still_gets_plain_json(app, name):
    async def body(ctx):
        found = await CALLS[name][0](ctx)
        await ctx.step(act, "book", found)
        await ctx.wait("go")
        return found["cents"], (await ctx.step(ask_bound, Invoice)).cents

    with claiming_as_last_release():
        await app.deploy(body)
    await app.deploy(body)
    await app.signal()
    assert await app.result() == [1, 1]


def instance_mock():
    mock = create_autospec(Model, instance=True)
    mock.invoice.return_value = mock.ask.return_value = ONE
    mock.invoices.return_value = [ONE]
    return mock


async def patched_method(ctx):
    with patch.object(Model, "invoice", autospec=True, return_value=ONE):
        return await ctx.step(Model().invoice)


MOCKS = {
    "function": (lambda ctx: ctx.step(create_autospec(analyze, return_value=ONE), "a"), ONE),
    "generic": (lambda ctx: ctx.step(create_autospec(ask, return_value=ONE), "a", Invoice), ONE),
    "method": (lambda ctx: ctx.step(instance_mock().invoice), ONE),
    "plain method": (lambda ctx: ctx.step(instance_mock().invoices), [ONE]),
    "generic method": (lambda ctx: ctx.once(instance_mock().ask, Invoice, key="k"), ONE),
    "patched method": (patched_method, ONE),
    "as data": (lambda ctx: ctx.step(len, [mock := instance_mock(), mock.invoices]), 2),
    "no spec": (lambda ctx: ctx.step(Mock(return_value=[1])), [1]),
}


@pytest.mark.parametrize("name", MOCKS)
async def test_a_mock_has_the_return_type_of_its_function(app, name):
    call, expected = MOCKS[name]
    assert await seen_by(app, call) == [expected] * 2


def describe(schema: object) -> str:
    return act("describe", schema)


async def describes(ctx, *schemas):
    found = await asyncio.gather(*[ctx.step(describe, schema=one) for one in schemas])
    await ctx.wait("go")
    return found


@pytest.mark.parametrize(
    "schemas",
    [
        (list[Invoice], list[Refund]),
        (Invoice | None, Refund | None),
        (dict[str, list[Invoice]], dict[str, list[Refund]]),
        (Literal["a"], Literal["b"]),
        (Annotated[int, "a"], Annotated[int, "b"]),
        (Answer[Invoice], Answer[Refund]),
        (Invoices, Refunds),
        ({"a": [list[Invoice]]}, {"a": [list[Refund]]}),
    ],
)
async def test_calls_that_differ_in_a_parameter_of_a_type_keep_their_results(app, schemas):
    await app.deploy(describes, *schemas)
    await app.deploy(describes, *reversed(schemas))
    await app.signal()
    assert await app.result() == [f"describe {one}" for one in reversed(schemas)]
    assert len(world.ledger) == 2


async def test_the_order_of_a_union_does_not_count(app):
    await app.deploy(describes, Invoice | Refund)
    await app.deploy(describes, Refund | Invoice)
    await app.signal()
    assert await app.result() == world.ledger


@pytest.mark.parametrize(("recorded", "schema"), [(["list"], list[Invoice]), (None, int | None)])
async def test_a_call_keeps_the_identity_that_the_last_release_gave_it(app, recorded, schema):
    await app.deploy(describes, recorded)
    await app.deploy(describes, schema)
    await app.signal()
    assert await app.result() == world.ledger == [f"describe {recorded}"]


async def test_a_worker_of_the_last_release_can_continue_a_spared_run(app):
    with claiming_as_last_release():
        await app.deploy(describes, list[Invoice])
    await app.deploy(describes, ["list"])
    await app.signal()
    assert await app.result() == world.ledger
