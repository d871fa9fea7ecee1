"""A task that was refused completes, also through a replay, once its code does what the error says.

Each program has a mistake until `fixed` is true, and returns "ok"."""

import asyncio
import contextlib
import functools
import uuid
from types import SimpleNamespace

import pydantic
import pytest

from agentnode import current_context
from tests.support.strict import act, slowly, world

REMEDIES = []


def following(advice):
    return lambda program: REMEDIES.append(pytest.param(program, advice, id=program.__name__))


class Message(pydantic.BaseModel):
    id: uuid.UUID = pydantic.Field(default_factory=uuid.uuid4)


def accept(*_, key=None) -> str:
    return "ok"


@following("Return the new value and apply it in the handler")
async def changed_argument(ctx, fixed):
    def add(items):
        return "ok" if fixed else items.append("ok")

    items = []
    items.append(await ctx.step(add, items))
    return "".join(items)


@following("Add to it in the handler, without a step")
async def filled_list(ctx, fixed):
    items = []
    items.append("ok") if fixed else await ctx.step(items.append, "ok")
    return "".join(items)


@following("Set the field from ctx.uuid()")
async def generated_field(ctx, fixed):
    return await ctx.step(accept, Message(id=await ctx.uuid()) if fixed else Message())


@following("create the object in a step")
async def generated_object(ctx, fixed):
    def create() -> Message:
        return Message()

    return await ctx.step(accept, await ctx.step(create) if fixed else Message())


@following("pass a list")
async def iterator(ctx, fixed):
    return await ctx.step("".join, (list if fixed else iter)("ok"))


@following("await it inside the step")
async def coroutine(ctx, fixed):
    async def fetch():
        return await asyncio.shield(slowly("ok", 1))

    with contextlib.closing(slowly("ok", 1)) as work:
        return await (ctx.step(fetch) if fixed else ctx.step(asyncio.shield, work))


@following("Read it inside a step")
async def attempt(ctx, fixed):
    def read():
        return current_context().attempt

    return accept(await ctx.step(read) if fixed else ctx.attempt)


@following("Use it inside a step")
async def checkpoint(ctx, fixed):
    def save():
        ctx.save_checkpoint(1)

    await ctx.step(save) if fixed else save()
    return await ctx.step(accept)


@following("functools.partial(accept, key=...)")
async def key_parameter(ctx, fixed):
    if fixed:
        return await ctx.step(functools.partial(accept, key="k"))
    return await ctx.step(accept, key="k")


@following("Give each effect its own key")
async def reused_key(ctx, fixed):
    return "".join([await ctx.once(act, one, key=f"k-{one}" if fixed else "k") for one in "ok"])


@following("for a lambda or a built-in, write a function")
async def unannotated(ctx, fixed):
    def new_id() -> uuid.UUID:
        return uuid.uuid4()

    return accept(await ctx.step(new_id if fixed else uuid.uuid4))


@following("Handle the exception inside the step")
async def exception_data(ctx, fixed):
    def fetch():
        error = ValueError("failed")
        error.response = SimpleNamespace(json=accept)
        if fixed:
            return error.response.json()
        raise error

    try:
        return await ctx.step(fetch)
    except ValueError as error:
        return error.response.json()


async def locking(ctx, in_run):
    async with (ctx.lock if in_run else ctx.client.locks.lock)("door"):
        return "ok"


@following("ctx.client.locks.lock within the step")
async def lock_in_a_step(ctx, fixed):
    return await ctx.step(locking, ctx, not fixed)


@following("use ctx.lock in the handler")
async def lock_moved_out_of_a_step(ctx, fixed):
    return await (locking(ctx, True) if fixed else ctx.step(locking, ctx, True))


@following("Pass the grant to the step")
async def lock_token(ctx, fixed):
    def write(grant):
        return accept(grant.fence)

    async with ctx.lock("door") as grant:
        return await (ctx.step(write, grant) if fixed else ctx.step(accept, grant.fencing_token))


@following("Use ctx.lock, which belongs to the run")
async def session_lock(ctx, fixed):
    async with (ctx.lock if fixed else ctx.client.locks.lock)("door"):
        await ctx.sleep(10_000)
        return await ctx.step(accept)


@pytest.mark.parametrize(("program", "advice"), REMEDIES)
async def test_the_remedy_works(app, program, advice):
    async def work(ctx, fixed):
        result = await program(ctx, fixed)
        await ctx.sleep(10_000)
        return result

    await app.deploy(work, False)
    error = await app.error()
    assert advice in error
    await app.deploy(work, True)
    await app.retry(**{"from_entry": 1} if "retry --from" in error else {})
    if "resolve --keep" in error:
        await app.resolve(keep=True)
    assert len(world.ledger) == len(set(world.ledger))
    assert await app.result() == "ok"
