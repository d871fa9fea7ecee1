"""A failure that the handler has answered is final. A retry repeats the others."""

import asyncio
import contextlib
import traceback
from concurrent.futures import ThreadPoolExecutor

import pytest

from agentnode import SideEffectNotDoneError, TaskFailedError
from tests.support.handler_threads import clock_held
from tests.support.strict import act, charge, slowly, world


async def checkout(ctx):
    await ctx.once(act, "charged", key="charge")
    try:
        await ctx.step(act, "shipped")
    except ConnectionError:
        await ctx.once(act, "refunded", key="refund")
        raise


def blocking_checkout(ctx):
    ctx.once(act, "charged", key="charge")
    try:
        ctx.step(act, "shipped")
    except ConnectionError:
        ctx.once(act, "refunded", key="refund")
        raise


@pytest.mark.parametrize("handler", [checkout, blocking_checkout])
async def test_a_refunded_order_is_never_shipped(app, handler):
    world.outages["shipped"] = 1
    await app.deploy(handler)
    assert (await app.get()).attempt == 1
    for _ in range(2):
        error = await app.error()
        assert error.startswith("ConnectionError: shipped is down")
        assert "ctx.retrying" in error
        assert f"coord task retry {app.task.task_id} --from" in error
        await app.retry()
    assert world.ledger == ["charged", "refunded"]


async def test_an_operator_can_retry_from_a_final_failure(app):
    world.outages["shipped"] = 1
    await app.deploy(checkout)
    _charge, failure, *_ = await app.cluster.client.journal.read(app.task.task_id)
    await app.retry(from_entry=await app.tasks.preview_retry(app.task.task_id, failure.number))
    await app.result()
    assert world.ledger == ["charged", "refunded", "shipped"]


async def test_a_retry_does_not_pay_after_the_fallback_has_paid(app):
    async def pay(ctx):
        try:
            await ctx.step(act, "first")
        except ConnectionError:
            await ctx.once(act, "second", key="fallback")
            await ctx.step(act, "mail")

    world.outages.update(first=1, mail=1)
    await app.deploy(pay)
    await app.result()
    assert world.ledger == ["second", "mail"]


async def test_a_failed_compensation_is_repeated_without_the_step(app):
    async def undo(ctx):
        try:
            await ctx.step(act, "ship")
        finally:  # agentnode: ignore
            await ctx.step(act, "close")

    world.outages.update(ship=1, close=1)
    await app.deploy(undo)
    assert "ship is down" in await app.error()
    assert world.ledger == ["close"]


async def test_a_fallback_after_collected_exceptions_answers_them(app):
    async def collect(ctx):
        found = await asyncio.gather(*[ctx.step(act, one) for one in "ab"], return_exceptions=True)
        if any(isinstance(one, Exception) for one in found):
            await ctx.step(act, "fallback")
        await ctx.step(act, "end")

    world.outages.update(a=1, end=1)
    await app.deploy(collect)
    await app.result()
    assert world.ledger == ["b", "fallback", "end"]


async def test_a_running_branch_gives_no_answer(app):
    async def two_steps(ctx):
        await ctx.step(slowly, "b1", 2)
        await ctx.step(slowly, "b2", 2)

    async def both(ctx):
        background = asyncio.create_task(ctx.step(slowly, "a", 1))
        await asyncio.gather(two_steps(ctx))
        await ctx.step(act, "root")
        await background

    world.outages["a"] = 1
    await app.deploy(both)
    await app.result()
    assert world.ledger == ["b1", "b2", "root", "a"]


async def test_the_cleanup_of_a_cancelled_sibling_is_an_answer(app):
    async def reserve(ctx):
        try:
            await ctx.step(slowly, "confirm", 30)
        except asyncio.CancelledError:
            await ctx.once(act, "release", key="release")
            raise

    async def both(ctx):
        async with asyncio.TaskGroup() as group:
            group.create_task(ctx.step(slowly, "pay", 1))
            group.create_task(reserve(ctx))

    world.outages["pay"] = 1
    await app.deploy(both)
    assert "is final" in await app.error()
    assert world.ledger == ["release"]


@pytest.mark.parametrize("permits", [1, 2])
async def test_repeated_calls_do_not_deadlock_on_their_semaphore(app, permits):
    async def fan_out(ctx):
        gate, order = asyncio.Semaphore(permits), []

        async def one(name):
            async with gate:
                await ctx.step(slowly, name, 1)
                order.append(await ctx.step(act, f"{name} saved"))

        for error in await asyncio.gather(*map(one, "abcde"), return_exceptions=True):
            if error is not None:
                raise error
        await ctx.step(act, "report", order)
        await ctx.wait("go")

    world.outages.update(a=1, b=2)
    await app.deploy(fan_out)
    await app.signal()
    await app.result()
    assert sorted(world.ledger[:-1]) == [f"{n}{end}" for n in "abcde" for end in ("", " saved")]


async def test_repeated_calls_do_not_deadlock_on_their_thread_pool(app):
    def fan_out(ctx):
        with ThreadPoolExecutor(1) as pool, clock_held(app.cluster):
            jobs = [pool.submit(lambda name: ctx.step(act, name), name) for name in "abc"]
        found = [one.result() for one in jobs]
        ctx.wait("go")
        return found

    world.outages["a"] = 1
    await app.deploy(fan_out)
    await app.signal()
    assert await app.result() == ["a", "b", "c"]
    assert world.ledger == ["b", "c", "a"]


async def test_a_retry_reaches_every_failed_child(app):
    async def parent(ctx):
        handles, errors = [await ctx.start(app.child, name) for name in "abc"], []
        for handle in handles:
            try:
                await handle.result()
            except TaskFailedError as error:
                errors.append(error)
        if errors:
            raise errors[0]

    world.outages.update(a=1, c=1)
    await app.deploy(parent)
    assert "a is down" in await app.error()
    await app.retry()
    await app.result()
    assert sorted(world.ledger) == ["a", "b", "c"]


async def test_a_retry_leaves_a_compensated_child_failed(app):
    async def parent(ctx):
        try:
            await ctx.call(app.child, "ship")
        except TaskFailedError:
            await ctx.once(act, "refund", key="refund")
            raise

    world.outages["ship"] = 1
    await app.deploy(parent)
    await app.retry()
    assert "is final" in await app.error()
    assert world.ledger == ["refund"]


@pytest.mark.parametrize("is_nested", [False, True])
async def test_a_loop_of_retries_keeps_the_idempotency_key(app, is_nested):
    async def pay(ctx):
        async def outer():
            return await ctx.step(charge)

        for _ in range(2):
            for _ in range(3):
                with contextlib.suppress(TimeoutError):
                    await ctx.step(outer if is_nested else charge)
                    break
                await ctx.sleep(5_000)

    world.outages["charge"] = 2
    await app.deploy(pay)
    await app.result()
    assert [world.keys.count(key) for key in dict.fromkeys(world.keys)] == [3, 1]


async def test_an_unknown_outcome_is_not_repeated_under_another_key(app):
    async def refund():
        act("refund")
        await asyncio.sleep(5)

    async def tool_loop(ctx):
        for call in "call-1", "call-2":
            with contextlib.suppress(Exception):
                await ctx.once(refund, key=call)
                break

    await app.deploy(tool_loop, seconds=2)
    await app.crash()
    assert "as effect 'call-1', whose outcome is unknown" in await app.parked()
    assert world.ledger == ["refund"]
    await app.resolve(keep=True)
    await app.result()
    assert world.ledger == ["refund", "refund"]


async def test_a_fix_may_change_an_effect_that_did_not_happen(app):
    def pay(account):
        if account == "closed":
            raise SideEffectNotDoneError(account)
        act("pay", account)

    async def payout(ctx, account):
        await ctx.once(pay, account, key="pay")
        await ctx.wait("go")

    await app.deploy(payout, "closed")
    await app.deploy(payout, "open")
    await app.retry()
    await app.signal()
    await app.result()
    assert world.ledger == ["pay open"]


async def test_removing_an_except_block_does_not_revive_its_failure(app):
    async def ship(ctx, handles):
        try:
            await ctx.step(act, "ship")
        except ConnectionError:
            if not handles:
                raise
            await ctx.once(act, "refund", key="refund")
        await ctx.wait("go")

    world.outages["ship"] = 1
    await app.deploy(ship, True)
    await app.deploy(ship, False)
    await app.signal()
    assert "the run had continued to effect 'refund'" in await app.parked()
    assert world.ledger == ["refund"]


@pytest.mark.parametrize(("seconds", "ledger"), [(8, ["slow", "a"]), (400, ["a", "slow"])])
async def test_a_failed_attempt_waits_for_its_running_steps_or_cancels_them(app, seconds, ledger):
    async def both(ctx):
        await asyncio.gather(ctx.step(act, "a"), ctx.step(slowly, "slow", seconds))

    world.outages["a"] = 1
    await app.deploy(both, seconds=2 * seconds)
    await app.result()
    assert world.ledger == ledger


async def test_a_retry_from_a_step_may_change_a_later_one_that_read_its_key(app):
    async def pay(ctx):
        await ctx.step(charge, await ctx.step(act, "quote", "v1"))

    world.outages["charge"] = 3
    await app.deploy(pay)
    await app.retry(from_entry=await app.tasks.preview_retry(app.task.task_id, 1))
    await app.result()
    assert world.ledger == ["quote v1", "charge", "quote v1"]


async def test_a_repeated_call_does_not_overtake_the_effect_of_other_code(app):
    async def order(ctx):
        lock, parcels = asyncio.Lock(), []

        async def deliver():
            async with lock:
                parcels.append(await ctx.step(slowly, "shipped", 1))

        async def settle():
            async with lock:
                if not parcels:
                    await ctx.once(act, "refunded", key="refund")

        await asyncio.gather(deliver(), settle())

    world.outages["shipped"] = 1
    await app.deploy(order)
    for _ in range(2):
        assert "The failure of step 'slowly' is final" in await app.error()
        await app.retry()
    assert world.ledger == ["refunded"]


async def crawl(ctx, label):
    errors = []

    async def one(what, seconds):
        try:
            await ctx.step(slowly, what, seconds)
        except ConnectionError as error:
            errors.append(error)
        else:
            await ctx.step(act, label, len(errors) if label == "count" else "")

    await asyncio.gather(one("a", 1), one("b", 2))
    if errors:
        raise errors[0]


async def test_a_failure_that_a_sibling_has_learned_of_is_final(app):
    world.outages["a"] = 1
    await app.deploy(crawl, "count")
    assert "is final" in await app.error()
    assert world.ledger == ["b", "count 1"]


async def test_an_edit_does_not_make_a_failure_final(app):
    world.outages["a"] = 1
    await app.deploy(crawl, "old", attempts=1)
    await app.deploy(crawl, "new")
    await app.retry()
    assert "step 'act' has another value" in await app.parked()
    await app.deploy(crawl, "old")
    await app.result()
    assert world.ledger == ["b", "old ", "a", "old "]


async def test_a_repeated_call_overtakes_its_fan_out_at_a_pool_of_connections(app):
    async def send_all(ctx):
        pool = asyncio.Queue()
        pool.put_nowait("connection")

        async def send(item):
            connection = await pool.get()
            try:
                text = await ctx.step(slowly, item, 1)
                await ctx.once(act, "sent", text, key=item)
            finally:
                pool.put_nowait(connection)

        for error in filter(None, await asyncio.gather(*map(send, "ab"), return_exceptions=True)):
            raise error

    world.outages["a"] = 1
    await app.deploy(send_all)
    await app.result()
    assert world.ledger == ["b", "sent b", "a", "sent a"]


async def test_an_alert_may_contain_a_traceback(app):
    async def alerting(ctx):
        try:
            await ctx.step(act, "ship")
        except ConnectionError:
            await ctx.step(act, "alert", {"text": traceback.format_exc()})
        await ctx.wait("go")

    world.outages["ship"] = 1
    await app.deploy(alerting)
    await app.signal()
    await app.result()
    assert len(world.ledger) == 1


async def test_a_repeated_call_overtakes_its_fan_out_at_a_limit(app):
    async def fetch_all(ctx):
        async def fetch(item):
            async with ctx.limit("api"):
                await ctx.step(slowly, item, 1)

        for error in filter(None, await asyncio.gather(*map(fetch, "abc"), return_exceptions=True)):
            raise error

    await app.cluster.client.limits.set("api", slots=1)
    world.outages.update(a=1, b=1)
    await app.deploy(fetch_all)
    await app.result()
    assert sorted(world.ledger) == ["a", "b", "c"]


async def test_a_final_failure_does_not_excuse_later_records(app):
    async def checkout(ctx, undo):
        try:
            await ctx.step(act, "ship")
        except ConnectionError:
            for what in undo:
                await ctx.once(act, what, key=what)
            raise

    world.outages["ship"] = 1
    await app.deploy(checkout, ["refund", "release"])
    await app.deploy(checkout, ["refund"])
    await app.retry()
    assert "the run had continued to effect 'release'" in await app.parked()


async def test_a_crashed_worker_starts_no_step_in_a_finally_block(app):
    async def build(ctx):
        try:
            await ctx.step(slowly, "build", 5)
        finally:  # agentnode: ignore
            await ctx.step(act, "destroy")

    await app.deploy(build, seconds=2)
    await app.crash()
    await app.result()
    assert world.ledger == ["build", "destroy"]


async def test_a_step_whose_inner_calls_were_refused_is_not_recorded(app):
    async def report(ctx):
        async def research():
            await ctx.step(slowly, "plan", 1)
            found = await asyncio.gather(ctx.step(act, "search"), return_exceptions=True)
            return repr(found)

        return await asyncio.gather(ctx.step(research), ctx.step(act, "flaky"))

    world.outages["flaky"] = 1
    await app.deploy(report)
    assert await app.result() == ["['search']", "flaky"]
    assert sorted(world.ledger) == ["flaky", "plan", "search"]


async def test_a_repeated_call_overtakes_siblings_that_have_called_children(app):
    async def fan_out(ctx):
        permits = asyncio.Semaphore(1)

        async def one(item):
            async with permits:
                await ctx.step(slowly, item, 1)
                await ctx.call(app.child, f"child {item}")
                await ctx.once(act, "sent", item, key=item)

        for error in filter(None, await asyncio.gather(*map(one, "ab"), return_exceptions=True)):
            raise error
        await ctx.wait("go")

    world.outages["a"] = 1
    await app.deploy(fan_out)
    await app.signal()
    await app.result()
    assert world.ledger == ["b", "child b", "sent b", "a", "child a", "sent a"]
