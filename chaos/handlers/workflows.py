"""The workflows of the workload `workflows`, and their tasks.

Everything about them follows from the number that they are given. So whoever knows the number knows
how a workflow ends (`chaos.checkers.workflows` works that out by itself), and a task that is lost,
done twice or given the items of another one shows in the result."""

from __future__ import annotations

import asyncio
from typing import Final

from agentnode import (
    Agent,
    Context,
    Node,
    PermanentError,
    Result,
    Results,
    Retry,
    approve,
    delay,
    permille,
    wait_for,
)
from chaos.testbed.agents import WORKFLOW_QUEUE

ITEMS: Final = 5  # one of them fails, since it is a multiple of this number
FAILS_EVERY: Final = 6  # number whose `total` fails
PAUSE_S: Final = 0.02  # in each task, so that faults come in between
REST_MS: Final = 50
MOST_ITEMS: Final = 10_000  # that a task may commit
MOST_TEXT: Final = 1_048_574  # letters in a result of 1 MiB, beside its quotation marks

# Faults end attempts, and must not decide how a workflow ends.
MANY: Final = Retry(1_000, backoff_initial_ms=50, backoff_max_ms=200, max_lost_leases=1_000)

agent = Agent(queue=WORKFLOW_QUEUE)


@agent.task(retry=MANY)
async def plan(number: int) -> Result[int]:
    await asyncio.sleep(PAUSE_S)
    return Result(number, items=range(number, number + ITEMS), facts={"odd": number % 2 == 1})


@agent.task(retry=MANY)
async def double(item: int) -> int:
    await asyncio.sleep(PAUSE_S)
    if item % ITEMS == 0:
        raise PermanentError(f"{item} is a multiple of {ITEMS}")
    return 2 * item


@agent.task(retry=MANY)
async def pick(number: int) -> int:
    return number


@agent.task(retry=MANY)
async def add(doubled: Results[int], number: int) -> int:
    await asyncio.sleep(PAUSE_S)
    if number % FAILS_EVERY == 0:
        raise PermanentError(f"{number} is a multiple of {FAILS_EVERY}")
    return sum(await doubled.all(skip_failed=True))


@agent.task(retry=MANY)
async def forget(number: int) -> None: ...


@agent.task(retry=MANY)
async def share(ctx: Context, first: int, second: int) -> None:
    """Leave the sum to tasks that nobody has known before."""
    await asyncio.sleep(PAUSE_S)
    ctx.spawn(join, [ctx.spawn(pick, first), ctx.spawn(pick, second)])


@agent.task(retry=MANY)
async def join(numbers: list[int | None]) -> int:
    return sum(number or 0 for number in numbers)


@agent.task(retry=MANY)
async def spread(number: int) -> Result[str]:
    return Result("x" * MOST_TEXT, items=range(number, number + MOST_ITEMS))


@agent.task(retry=MANY)
async def count(text: str, numbers: Results[int]) -> int:
    return len(text) + sum([number async for number in numbers])


@agent.workflow()
def total(number: int) -> Node[int]:
    """A map, of which some items fail, and a join of two ways."""
    planned = plan.node(number).compensate(forget)
    doubled = double.map(planned.items, window=2, tolerate=permille(400))
    odd = pick.node(planned).named("odd").when(planned.facts["odd"] == True)  # noqa: E712
    even = pick.node(planned).named("even").after(odd.skipped)
    either = pick.node(number).named("either").after(odd, even).join("any").compensate(forget)
    return add.node(doubled, planned).after(either)


@agent.workflow()
def errand(number: int) -> Node[int]:
    """Signals, a question, a time to wait, tasks that another one adds, and a workflow in this one.
    The two signals give the number in two parts."""
    reserved = pick.node(number).named("reserved").compensate(forget)
    boss = approve("boss", starter_may_decide=True)
    shared = share.node(wait_for("go"), wait_for("go")).after(reserved, boss, delay(REST_MS))
    shared.when(boss.approved.present)  # it runs after a rejection too
    inner = total.node(shared).named("inner").when(boss.approved)
    refused = pick.node(shared).named("refused").when(~boss.approved)
    return join.node([inner, refused]).join("any")


@agent.workflow()
def bulk(number: int) -> Node[int]:
    """As many items, and as large a result, as there may be."""
    everything = spread.node(number)
    return count.node(everything, join.map(everything.items, window=1_000, batch=500))


WORKFLOWS: Final = {one.name: one for one in (total, errand, bulk)}
