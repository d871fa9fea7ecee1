"""Runs that give the samples of `in_flight_samples.py` to steps, for `in_flight_replay.py`.

The recorded journals need everything here to stay as it is."""

from __future__ import annotations

from contextlib import suppress
from typing import Any, Optional

from agentnode import Context, PermanentError, current_context
from tests.compat.in_flight_cases import Cases, Process, pay, rest, spend, stall
from tests.compat.in_flight_samples import FAILURES, RESULTS, TYPES, VALUES, Invoice, Order

cases = Cases("values")
SAMPLES = {f"type {name}": one for name, one in TYPES.items()} | VALUES
MAYBE = Optional[int]  # noqa: UP045


async def use(what: str, value: Any) -> str:
    return await pay(what)


@cases.add(names=SAMPLES)
async def passes(ctx: Context, name: str) -> list[str]:
    value, found = SAMPLES[name], []

    async def captures() -> str:
        return await use(f"{name}: captured", value)

    with suppress(PermanentError):  # under the default rules, only plain data identifies a step
        found.append(await ctx.step(use, f"{name}: argument", value))
    found.append(await ctx.step(use, f"{name}: with a key", value=value, key="use"))
    found.append(await ctx.step(captures))
    found.append(await ctx.once(use, f"{name}: effect", value, key="effect"))
    await ctx.wait("continue")
    return [*found, await ctx.step(use, f"{name}: last", value, key="last")]


async def ask(schema: Any) -> str:
    return await pay("ask")


@cases.add()
async def repeats(ctx: Context) -> list[str]:
    """Equal calls come before and after the upgrade."""
    found = [await ctx.step(ask, MAYBE, key="ask") for _ in range(2)]
    await ctx.wait("continue")
    found.append(await ctx.once(use, "effect", MAYBE, key="effect"))
    return [*found, await ctx.step(use, "new", MAYBE, key="new"), await rest(ctx)]


@cases.add()
async def shares_effect(ctx: Context) -> list[str]:
    first = await ctx.once(ask, MAYBE, key="ask")
    await ctx.wait("continue")
    return [first, await ctx.once(ask, MAYBE, key="ask"), await rest(ctx)]


async def extract(what: str, schema: Any) -> str:
    key = current_context().idempotency_key
    spend(f"{what} interrupted {key}" if Process.is_first else f"{what} repeated {key}")
    await stall()
    return key


@cases.add()
async def in_step(ctx: Context) -> list[str]:
    return [await ctx.step(extract, "step", MAYBE, key="extract"), await rest(ctx)]


@cases.add()
async def in_effect(ctx: Context) -> list[str]:
    key = await ctx.once(extract, "effect", MAYBE, key="extract", repeatable=True)
    return [key, await rest(ctx)]


@cases.add()
async def in_nested_step(ctx: Context) -> list[Any]:
    async def both(schema: Any) -> list[str]:
        first = await ctx.step(use, "inner", schema, key="use")
        return [first, await ctx.step(extract, "inner step", schema, key="extract")]

    return [await ctx.step(both, MAYBE, key="both"), await rest(ctx)]


def returning(name: str) -> Any:
    annotation, value = RESULTS[name]

    async def produce() -> Any:
        spend(name)
        return value

    produce.__annotations__["return"] = annotation
    return produce


@cases.default.task()
async def invoice(order: Optional[Order], what: str) -> Optional[Invoice]:  # noqa: UP045
    spend(what)
    return order and Invoice(total=3, file=order.folder)


@cases.add(names=RESULTS)
async def returns(ctx: Context, name: str) -> bool:
    found = await ctx.step(returning(name), key="produce")
    await ctx.wait("continue")
    return (type(found), found) == (type(RESULTS[name][1]), RESULTS[name][1])


@cases.add()
async def typed_child(ctx: Context) -> list[str]:
    return [repr(await ctx.call(invoice, Order("tea"), ctx.queue)), await rest(ctx)]


async def fail(name: str) -> None:
    spend(name)
    FAILURES[name][1]()


async def report(name: str, error: Exception, text: str) -> str:
    spend(f"report {name}")
    return text


@cases.add(names=FAILURES)
async def catches(ctx: Context, name: str) -> list[Any]:
    found: list[Any] = []
    try:
        await ctx.step(fail, name)
    except FAILURES[name][0] as error:
        found = [await ctx.step(report, name, error, str(error), key="report") == str(error)]
    await ctx.wait("continue")
    return found
