"""A deploy changes the type of stored state or of a recorded outcome."""

import asyncio
import dataclasses
import inspect

import pytest
from pydantic import AliasChoices, BaseModel, Field, model_validator

from agentnode import Agent, Context, InvalidMessageError, PermanentError, Registry, Retry
from agentnode.offline.keeping import keep
from coord.client import TaskFailedError, TaskState
from tests.support.cross_products import sampled
from tests.support.deployments import checked_cluster
from tests.support.deploys import Deploys
from tests.support.offline import checked, verdicts


@pytest.fixture
async def cluster():
    async with checked_cluster() as running:
        yield running


class Old(BaseModel):
    credit: int = 0


class Renamed(BaseModel):
    balance: int = 0


class Required(BaseModel):
    balance: int


class Aliased(BaseModel):
    balance: int = Field(0, validation_alias=AliasChoices("balance", "credit"))


class Removing(Renamed):
    @model_validator(mode="before")
    @classmethod
    def drop_credit(cls, data):
        data.pop("credit", None)
        return data


class Broken(Renamed):
    @model_validator(mode="before")
    @classmethod
    def migrate(cls, data):
        return {"balance": data["credits"]} if "credit" in data else data


def plus(state, amount):
    ((name, value),) = dict(state).items()
    return type(state)(**{name: value + amount})


def total(state):
    return next(iter(dict(state).values()))


def wallets(kind, *, threads=False):
    agent, first = Agent(), kind.model_construct(balance=0, credit=0)

    async def in_coroutine(ctx: Context, state: kind = first):
        message = await ctx.receive_message(returns=int)
        await ctx.reply(message, total(state := plus(state, message.value)))
        ctx.restart(state)

    def in_thread(ctx, state: kind = first):
        message = ctx.receive_message(returns=int)
        ctx.reply(message, total(state := plus(state, message.value)))
        ctx.restart(state)

    agent.mailbox("wallet", name="wallet")(in_thread if threads else in_coroutine)
    return agent


class Bank:
    def __init__(self, cluster):
        self.cluster, self.client, self.workers = cluster, cluster.client, None

    async def deploy(self, agent):
        if self.workers is not None:
            await self.workers.stop()
        self.workers = self.cluster.work(agent, slots=50)
        await self.cluster.advance(5)

    async def send(self, amount, owner="ann"):
        await self.client.mailboxes.send(f"wallet/{owner}", amount)
        await self.cluster.advance(5)

    async def balance(self, owner="ann"):
        return (await self.client.mailboxes.request(f"wallet/{owner}", 0)).json()

    async def task(self):
        (task,) = await self.client.tasks.list("default")
        return task


@pytest.fixture
async def bank(cluster):
    """An agent whose state has a credit of 500."""
    bank = Bank(cluster)
    await bank.deploy(wallets(Old))
    await bank.send(500)
    return bank


@pytest.mark.slow
@sampled(
    pytest.mark.parametrize("fixed", [Old, Aliased]),
    pytest.mark.parametrize("options", [{}, {"threads": True}]),
)
async def test_a_renamed_field_parks_the_agent_and_nothing_is_lost(bank, fixed, options):
    await bank.deploy(wallets(Renamed, **options))
    await bank.send(1)
    await bank.send(20)
    reason = (await bank.task()).parked
    assert "would drop the field 'credit' of the stored state of 'wallet'" in reason
    assert "alias" in reason
    assert "--keep" in reason
    await bank.deploy(wallets(fixed, **options))
    assert await bank.balance() == 521


@pytest.mark.slow
@pytest.mark.parametrize("kind", [Required, Broken])
async def test_a_state_that_cannot_be_read_parks_the_agent(bank, kind):
    await bank.deploy(wallets(kind))
    await bank.send(1)
    assert "wallet" in (await bank.task()).parked
    await bank.deploy(wallets(Old))
    assert await bank.balance() == 501


@pytest.mark.parametrize(("kind", "expected"), [(Aliased, 501), (Removing, 1)])
async def test_a_migration_does_not_park(bank, kind, expected):
    assert await verdicts(bank.client, wallets(kind)) == {"continue": 1}
    await bank.deploy(wallets(kind))
    await bank.send(1)
    assert await bank.balance() == expected


@pytest.mark.slow
@pytest.mark.parametrize("options", [{}, {"threads": True}], ids=str)
async def test_an_operator_drops_the_field(bank, options):
    await bank.deploy(wallets(Renamed, **options))
    await bank.send(1)
    await bank.client.tasks.resolve((await bank.task()).task_id, keep=True)
    assert await bank.balance() == 1


async def test_keep_covers_only_the_fields_that_it_has_named(bank):
    class Wide(BaseModel):
        credit: int = 0
        debt: int = 0

    def release(kind):
        agent = Agent()

        @agent.mailbox("wallet")
        async def wallet(ctx: Context, state: kind = kind()):  # noqa: B008
            await ctx.receive()
            ctx.restart(state)

        return agent

    await bank.deploy(release(Wide))
    await bank.send(1)
    await keep(bank.client, (await checked(bank.client, release(Old), keep=True)).plans)
    await bank.deploy(release(Renamed))
    await bank.send(1)
    assert "fields 'credit', 'debt'" in (await bank.task()).parked


async def test_check_reports_the_field_and_can_drop_it_in_advance(bank):
    report = await checked(bank.client, wallets(Renamed), keep=True)
    (group,) = report.groups.values()
    assert (group.verdict, "field 'credit'" in group.cause) == ("parked", True)
    assert not await keep(bank.client, report.plans)
    await bank.deploy(wallets(Renamed))
    assert await bank.balance() == 0


async def test_the_state_that_a_cancelled_instance_has_left_is_protected(bank):
    await bank.client.tasks.cancel((await bank.task()).task_id)
    assert await verdicts(bank.client, wallets(Renamed)) == {"parked": 1}
    await bank.deploy(wallets(Renamed))
    await bank.send(1)
    await bank.deploy(wallets(Aliased))
    assert await bank.balance() == 501


@pytest.mark.slow
@pytest.mark.parametrize("count", [20, pytest.param(1_000, marks=pytest.mark.long)])
async def test_many_agents_continue_after_a_fixed_deploy(cluster, count):
    bank, send = Bank(cluster), cluster.client.mailboxes.send
    for kind in Old, Renamed, Aliased:
        await bank.deploy(wallets(kind))
        await asyncio.gather(*[send(f"wallet/{n}", n) for n in range(count)])
        await cluster.advance(30)
    balances = await asyncio.gather(*map(bank.balance, range(count)))
    assert balances == [3 * n for n in range(count)]


@dataclasses.dataclass
class Book:
    accounts: dict[str, list[Old]]


@dataclasses.dataclass
class NewBook:
    accounts: dict[str, list[Renamed]]


async def restarted(cluster, before, state, after):
    """Restart one handler with a state, and return the task once another has had it."""
    for function in before, after:
        agent = Agent()
        task = agent.task(name="loop", retry=Retry(1))(function)
        async with cluster.work(agent):
            if function is before:
                handle = await task.submit()
                await handle.signal("state", state)
            else:
                await handle.signal("end")
            await cluster.advance(5)
    return await cluster.client.tasks.get(handle.task_id)


async def with_book(ctx: Context, turn: int = 0, book: Book | None = None):
    if book is not None:
        return await ctx.wait("end") or book.accounts["ann"][0].credit
    return ctx.restart(1, await ctx.wait("state"))


async def with_new_book(ctx: Context, turn: int = 0, book: NewBook | None = None): ...
async def with_ledger(ctx: Context, turn: int = 0, ledger: Book | None = None): ...
async def with_one_parameter(ctx: Context, state: Renamed | None = None): ...


@pytest.mark.slow
@pytest.mark.parametrize(
    ("after", "named"),
    [(with_new_book, "'credit'"), (with_ledger, '"book"'), (with_one_parameter, "'book', 'turn'")],
)
async def test_nested_fields_and_parameters_are_protected(cluster, after, named):
    task = await restarted(cluster, with_book, {"accounts": {"ann": [{"credit": 5}]}}, after)
    assert named in task.parked


async def test_unchanged_code_may_restart_with_a_dict_that_has_unknown_keys(cluster):
    async def same(ctx: Context, turn: int = 0, book: Book | None = None):
        return await with_book(ctx, turn, book)

    state = {"accounts": {"ann": [{"credit": 5, "note": "x"}]}}
    assert (await restarted(cluster, with_book, state, same)).result == b"5"


async def test_a_payload_may_have_unknown_fields(cluster):
    agent = Agent()

    @agent.task()
    async def show(state: Renamed) -> int:
        return state.balance

    spec = dataclasses.replace(show.spec(Renamed()), payload=b'{"balance":1,"credit":2}')
    async with cluster.work(agent):
        (task,) = await cluster.client.tasks.submit_many([spec])
        assert await show.handle(task.task_id).result() == 1


@pytest.mark.parametrize("kind", [Renamed, Required])
async def test_the_state_of_a_registrys_handler_is_protected(cluster, kind):
    def release(kind):
        registry = Registry()

        @registry.task("loop")
        async def loop(state: kind, ctx):
            if not total(state):
                ctx.restart(Old(credit=5))
            return await ctx.wait("end") or total(state)

        return registry

    tasks = cluster.client.tasks
    task_id = (await tasks.submit("default", b"{}", type="loop")).task_id
    async with cluster.work(release(Old), queues=["default"]):
        await cluster.advance(5)
    await tasks.signal(task_id, "end")
    async with cluster.work(release(kind), queues=["default"]):
        await cluster.advance(5)
    assert (await tasks.get(task_id)).parked
    async with cluster.work(release(Old), queues=["default"]):
        await cluster.advance(5)
    assert (await tasks.get(task_id)).result == b"5"


# ---- boards


async def update(ctx, kind):
    return total(await ctx.board.named("b").update("ann", lambda one: plus(one, 1), returns=kind))


async def get_and_set(ctx, kind):
    state = plus(await ctx.board.named("b").get("ann", returns=kind), 1)
    await ctx.board.named("b").set("ann", state)
    return total(state)


def update_in_thread(ctx, kind):
    return total(ctx.board.named("b").update("ann", lambda one: plus(one, 1), returns=kind))


def swap_in_thread(ctx, kind):
    entry = ctx.board.named("b").entry("ann", returns=kind)
    ctx.board.named("b").compare_and_set("ann", entry.version, plus(entry.value, 1))
    return total(entry.value) + 1


WRITERS = [update, get_and_set, update_in_thread, swap_in_thread]


@pytest.fixture
async def board(cluster):
    await cluster.client.boards.named("b").set("ann", Old(credit=500))
    return cluster.client.boards.named("b")


@pytest.mark.slow
@sampled(pytest.mark.parametrize("body", WRITERS), pytest.mark.parametrize("fixed", [Old, Aliased]))
async def test_writing_a_board_value_back_without_a_field_parks(cluster, board, body, fixed):
    run = Deploys(cluster)
    await run.deploy(body, Renamed)
    assert "would drop the field 'credit' of board key 'ann'" in await run.parked()
    assert await board.get("ann") == {"credit": 500}
    await run.deploy(body, fixed)
    assert await run.result() == total(await board.get("ann", returns=fixed)) == 501


@pytest.mark.slow
@pytest.mark.parametrize("body", WRITERS)
async def test_an_operator_drops_the_field_of_a_board_value(cluster, board, body):
    run = Deploys(cluster)
    await run.deploy(body, Renamed)
    await run.resolve(keep=True)
    assert (await run.result(), await board.get("ann")) == (1, {"balance": 1})


async def test_a_partial_view_of_a_board_value_may_be_read_and_replaced(cluster, board):
    async def body(ctx):
        await ctx.board.named("b").get("ann", returns=Renamed)
        await ctx.board.named("b").set("bob", Renamed())
        await ctx.board.named("b").set("ann", "closed")

    run = Deploys(cluster)
    await run.deploy(body)
    assert (await run.result(), await board.get("ann")) == (None, "closed")


async def test_a_clients_update_refuses_to_drop_a_field(board):
    with pytest.raises(ValueError, match="would drop the field 'credit' of board key 'ann'"):
        await board.update("ann", lambda one: one, returns=Renamed)
    for _ in range(2):  # a key that the type ignores is not stored, so it is not missed either
        await board.update("ann", lambda one: {"credit": one.credit + 1, "note": ""}, returns=Old)
    assert await board.get("ann") == {"credit": 502}


# ---- outcomes


def maker(run, kind):
    run.kind = kind  # a class that the step captured would be a part of its identity

    def make() -> kind:
        run.calls.append("make")
        return run.kind(credit=5, balance=5)

    return make


async def step(ctx, run, kind):
    return await ctx.step(maker(run, kind))


async def effect(ctx, run, kind):
    return await ctx.once(maker(run, kind), key="make")


async def signal(ctx, run, kind):
    return await ctx.wait("value", returns=kind)


async def message(ctx, run, kind):
    return await ctx.receive("inbox", returns=kind)


async def batch(ctx, run, kind):
    return (await ctx.receive_batch("inbox", returns=kind, quiet_ms=10))[0].value


async def board_read(ctx, run, kind):
    return await ctx.board.named("b").get("bob", returns=kind)


async def board_update(ctx, run, kind):
    return await ctx.board.named("b").update("bob", lambda one: one, returns=kind)


async def child(ctx, run, kind):
    return await ctx.call(run.agent_child)


def in_thread(ctx, run, kind):
    return ctx.step(maker(run, kind))


def signal_in_thread(ctx, run, kind):
    return ctx.wait("value", returns=kind)


def child_in_thread(ctx, run, kind):
    return ctx.call(run.agent_child)


class Outcomes(Deploys):
    async def release(self, call, kind, pause="wait"):
        """Deploy a handler that makes a call, swallows its errors, and waits."""
        agent = Agent()
        self.agent_child = agent.task(name="make")(maker(self, kind))

        async def in_coroutine(ctx: Context):
            try:
                value = await call(ctx, self, kind)
            except Exception:
                return "caught"
            await (ctx.wait("approved") if pause == "wait" else ctx.sleep(100_000))
            return total(value)

        def in_thread(ctx):
            value = call(ctx, self, kind)
            ctx.wait("approved")
            return total(value)

        handler = in_coroutine if inspect.iscoroutinefunction(call) else in_thread
        work = agent.task(name="work", retry=Retry(1))(handler)
        if self.task is None:
            self.task = await work.submit()
            await self.task.signal("value", Old(credit=5))
            await self.cluster.client.mailboxes.send("inbox", Old(credit=5))
            await self.cluster.client.boards.named("b").set("bob", Old(credit=5))
        else:
            await self.workers.stop()
        self.agent, self.workers = agent, self.cluster.work(agent)
        await self.cluster.advance(30)


CALLS = [step, effect, signal, message, batch, board_read, board_update, child]


@pytest.mark.slow
@pytest.mark.parametrize("call", [*CALLS, in_thread, signal_in_thread, child_in_thread])
async def test_an_outcome_that_cannot_be_read_parks_the_run(cluster, call):
    run = Outcomes(cluster)
    await run.release(call, Old)
    made = len(run.calls)
    await run.release(call, Required)
    assert await verdicts(cluster.client, run.agent) == {"parked": 1}
    await run.signal()
    assert "cannot read a recorded outcome" in await run.parked()
    assert "balance" in await run.parked()
    await run.release(call, Aliased)
    assert (await run.result(), len(run.calls)) == (5, made)


@pytest.mark.slow
@pytest.mark.parametrize("call", [step, signal, message])
async def test_a_sleeping_run_is_parked_by_every_worker(cluster, call):
    run = Outcomes(cluster)
    await run.release(call, Old, "sleep")
    await run.release(call, Required, "sleep")
    await cluster.advance(100)
    await run.release(call, Required, "sleep")
    assert "cannot read a recorded outcome" in await run.parked()
    await run.release(call, Old, "sleep")
    assert await run.result() == 5


@pytest.mark.slow
@pytest.mark.parametrize("call", [step, effect, in_thread])
async def test_a_renamed_field_of_an_outcome_is_not_read_as_its_default(cluster, call):
    run = Outcomes(cluster)
    await run.release(call, Old)
    await run.release(call, Renamed)
    assert await verdicts(cluster.client, run.agent) == {"parked": 1}
    await run.signal()
    assert "would drop the field 'credit' of the outcome of" in await run.parked()
    await run.release(call, Aliased)
    assert (await run.result(), run.calls) == (5, ["make"])


async def test_an_operator_drops_the_field_of_an_outcome(cluster):
    run = Outcomes(cluster)
    await run.release(step, Old)
    await run.release(step, Renamed)
    await run.signal()
    await run.resolve(keep=True)
    assert (await run.result(), run.calls) == (0, ["make"])


async def test_removing_a_field_of_an_outcome_needs_an_operator(cluster):
    class Both(Renamed):
        credit: int = 0

    run = Outcomes(cluster)
    await run.release(step, Both)
    await run.release(step, Renamed)
    await run.signal()
    assert "would drop the field 'credit'" in await run.parked()
    await run.resolve(keep=True)
    assert await run.result() == 5


async def test_a_step_may_return_a_dict_with_unknown_keys(cluster):
    def fetch() -> Renamed:
        return {"request_id": "r1"}

    async def body(ctx):
        found = await ctx.step(fetch)
        await ctx.wait("approved")
        return found.balance

    run = Deploys(cluster)
    await run.deploy(body)
    await run.signal()
    assert await run.result() == 0


async def test_a_validator_that_crashes_on_an_outcome_parks_the_run(cluster):
    run = Outcomes(cluster)
    await run.release(step, Old)
    await run.release(step, Broken)
    await run.signal()
    assert "credits" in await run.parked()


async def test_rerun_repeats_a_step_whose_outcome_cannot_be_read(cluster):
    run = Outcomes(cluster)
    await run.release(step, Old)
    await run.release(step, Required)
    await run.signal()
    await run.resolve(keep=True)
    assert "cannot read a recorded outcome" in await run.parked()
    await run.resolve(rerun=True)
    await run.signal()
    assert (await run.result(), run.calls) == (5, ["make", "make"])


async def test_a_wrong_value_from_a_sender_is_an_error_in_every_replay(cluster):
    async def body(ctx):
        seen = []
        for _ in range(3):
            try:
                found = await ctx.receive_batch("inbox", returns=int, quiet_ms=10)
                seen.append([one.value for one in found])
            except InvalidMessageError:
                seen.append("invalid")
            await ctx.step(str, len(seen))
            await ctx.sleep(5_000)
        return seen

    for value in 1, "two", 3:
        await cluster.client.mailboxes.send("inbox", value)
    run = Deploys(cluster)
    await run.deploy(body)
    assert await run.result() == [[1], "invalid", [3]]


async def test_a_wrong_signal_for_one_of_several_waits_fails_the_task(cluster):
    async def body(ctx):
        await asyncio.gather(ctx.wait("n", returns=int), ctx.wait("other"), ctx.sleep(90_000))

    run = Deploys(cluster)
    await run.deploy(body)
    await run.task.signal("n", "one")
    with pytest.raises(TaskFailedError, match=PermanentError.__name__):
        await run.task.result(timeout_ms=60_000)
    assert (await run.tasks.get(run.task.task_id)).state is TaskState.DEAD


async def test_approved_content_that_cannot_be_read_parks_the_run(cluster):
    async def body(ctx, content):
        return total(await ctx.approve("pay", content))

    run = Deploys(cluster)
    await run.deploy(body, Old(credit=5))
    await run.deploy(body, Required(balance=6))
    await run.task.decide("pay")
    await cluster.advance(30)
    await run.resolve(keep=True)
    assert "another value for content.credit" in await run.parked()
    await run.deploy(body, Old(credit=5))
    assert await run.result() == 5
