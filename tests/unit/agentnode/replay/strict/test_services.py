"""The objects of a class with `@agentnode.service` are not data, and errors about other objects
name that remedy."""

import asyncio
import functools
import itertools
import uuid
from dataclasses import dataclass, field

import pydantic
import pytest

from agentnode import service
from coord.client.runs.inputs import StepInputs
from tests.support.strict import act, world


class Methods:
    __slots__ = ()

    async def fetch(self, what: str) -> str:
        await asyncio.sleep(1)
        self.token = uuid.uuid4().hex
        self.memo.append({"role": "user", "content": what})
        return act("fetch", what)

    async def __call__(self, what: str) -> str:
        return await self.fetch(what)


@service
class Plain(Methods):
    def __init__(self):
        self.token, self.memo, self.ids = uuid.uuid4().hex, [], itertools.count()


class Subclass(Plain):
    pass


@service
class Slotted(Methods):
    __slots__ = ("memo", "token")

    def __init__(self):
        self.token, self.memo = uuid.uuid4().hex, []


@dataclass(slots=True)
@service
class Record(Methods):
    token: str = field(default_factory=lambda: uuid.uuid4().hex)
    memo: list = field(default_factory=list)


@service
class Model(Methods, pydantic.BaseModel):
    token: str = pydantic.Field(default_factory=lambda: uuid.uuid4().hex)
    memo: list = []


@service
class Table(Plain, dict):
    async def fetch(self, what: str) -> str:
        self[uuid.uuid4().hex] = what
        return await super().fetch(what)


@dataclass
class Order:
    api: object
    name: str = "order"

    async def load(self) -> str:
        return await self.api.fetch(self.name)


async def through(api, what: str) -> str:
    return await api.fetch(what)


async def through_last(apis) -> str:
    return await apis[-1].fetch("last")


async def uses_it_everywhere(ctx, kind):
    api = kind()
    found = [
        await ctx.step(api.fetch, "method"),
        await ctx.step(api, "callable"),
        await ctx.step(through, api, "argument"),
        await ctx.step(functools.partial(through, api=api, what="keyword")),
        await ctx.step(lambda: api.fetch("closure"), key="closure"),
        await ctx.step(Order(api).load),
        await ctx.step(through_last, [*range(20), api]),
        await ctx.once(api.fetch, "effect", key="effect"),
        *await asyncio.gather(*[ctx.step(api.fetch, one) for one in "ab"]),
    ]
    await ctx.wait("go")
    return found


@pytest.mark.parametrize("kind", [Plain, Subclass, Slotted, Record, Model, Table])
async def test_steps_may_change_a_service(app, kind):
    await app.deploy(uses_it_everywhere, kind)
    await app.signal()
    assert await app.result() == world.ledger
    assert len(world.ledger) == 10


async def test_the_object_that_holds_a_service_is_still_data(app):
    async def body(ctx, name):
        await ctx.step(Order(Plain(), name).load)
        await ctx.wait("go")

    await app.deploy(body, "a")
    await app.deploy(body, "b")
    await app.signal()
    assert "'name'" in await app.parked()


async def test_the_methods_of_two_classes_are_told_apart(app):
    async def body(ctx, kind):
        await ctx.step(kind().fetch, "a")
        await ctx.wait("go")

    await app.deploy(body, Plain)
    await app.deploy(body, Slotted)
    await app.signal()
    assert await app.parked()


async def test_a_service_that_is_sent_counts_by_its_content(app):
    async def body(ctx, token):
        await ctx.send("box", Model(token=token))
        await ctx.wait("go")

    await app.deploy(body, "a")
    await app.deploy(body, "b")
    await app.signal()
    assert await app.parked()


async def test_recorded_inputs_do_not_show_a_service(app):
    async def body(ctx):
        await ctx.step(through, Record(memo=["private"]), "a")

    await app.deploy(body, record_inputs=True)
    entries = await app.cluster.client.journal.read(app.task.task_id)
    assert StepInputs(entries).of(1).value == {"api": "<Record>", "what": "a"}


def client_class(is_service):
    class Client:
        def __init__(self, **settings):
            vars(self).update(settings)

        def fetch(self) -> str:
            return act("fetch", *vars(self).values())

    return service(Client) if is_service else Client


@pytest.mark.parametrize("is_effect", [False, True])
async def test_a_run_parks_if_the_class_of_its_recorded_data_becomes_a_service(app, is_effect):
    async def body(ctx, is_service):
        call = ctx.once if is_effect else ctx.step
        clients = {one: client_class(is_service)(region=one) for one in ("eu", "us")}
        found = await asyncio.gather(*[call(one.fetch, key=key) for key, one in clients.items()])
        await ctx.wait("go")
        return found

    await app.deploy(body, False)
    await app.deploy(body, True)
    await app.signal()
    for _ in "eu", "us":
        assert await app.parked()
        await app.resolve(keep=True)
    assert await app.result() == world.ledger == ["fetch eu", "fetch us"]


async def test_a_run_continues_if_that_class_had_no_data(app):
    async def body(ctx, is_service):
        found = await ctx.step(client_class(is_service)().fetch)
        await ctx.wait("go")
        return found

    await app.deploy(body, False)
    await app.deploy(body, True)
    await app.signal()
    assert [await app.result()] == world.ledger


class Auth(Methods):
    def __init__(self):
        self.token, self.memo = "", []

    async def fetch(self, what: str) -> str:
        self.token = "new"
        return what


class Numbered(Methods):
    def __init__(self):
        self.ids = itertools.count()


@dataclass
class Session(Methods):
    id: str = field(default_factory=lambda: uuid.uuid4().hex)


def captures(ctx, api):
    return ctx.step(lambda: api.fetch("a"), key="a")


async def through_value(apis) -> str:
    return await apis["secret"].api.fetch("a")


MISTAKES = [
    (lambda ctx: ctx.step(Auth().fetch, "a"), "self.token", "Auth"),
    (lambda ctx: ctx.step(Order(Auth()).load), "self.api.token", "Auth"),
    (lambda ctx: ctx.step(through, Auth(), "a"), "api.token", "Auth"),
    (lambda ctx: ctx.once(through, api=Auth(), what="a", key="a"), "api.token", "Auth"),
    (lambda ctx: captures(ctx, Auth()), "api.token", "Auth"),
    (lambda ctx: ctx.step(through_last, [1, Auth()]), "apis[1].token", "Auth"),
    (lambda ctx: ctx.step(through_value, {"secret": Order(Auth())}), "apis[...].api.token", "Auth"),
    (lambda ctx: ctx.step(Numbered().fetch, "a"), "self.ids", "Numbered"),
    (lambda ctx: ctx.step(Order(Numbered()).load), "self.api.ids", "Numbered"),
    (lambda ctx: ctx.step(Session().fetch, "a"), "self.id", "Session"),
    (lambda ctx: ctx.step(through, Session(), "a"), "api.id", "Session"),
]


@pytest.mark.parametrize(("call", "path", "kind"), MISTAKES)
async def test_an_error_names_the_attribute_and_the_remedy(app, call, path, kind):
    async def body(ctx):
        await call(ctx)

    await app.deploy(body)
    error = await app.error()
    assert f"({path})." in error or f"It is in {path}." in error
    assert f"If {kind} is a client or a service" in error
    assert "@agentnode.service" in error


async def test_plain_data_gets_no_such_remedy(app):
    async def body(ctx):
        await ctx.step(list.append, [], 1)

    await app.deploy(body)
    assert "@agentnode.service" not in await app.error()


def test_only_a_class_can_be_a_service():
    with pytest.raises(TypeError, match="takes a class, not a function"):
        service(through)
