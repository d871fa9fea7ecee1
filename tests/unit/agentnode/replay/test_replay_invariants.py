"""An edit never makes a run skip a decision, repeat an action or use another call's outcome."""

import re

import pytest

from tests.support.cross_products import sampled
from tests.support.edited_files import EditedApp
from tests.support.offline import verdicts
from tests.support.pages import Shell


@pytest.fixture
async def app(cluster, tmp_path):
    return EditedApp(cluster, tmp_path)


REFUND = """
    LIMIT = 100

    async def charge(order: str) -> str:
        return act(f"pay {order} {bool(current_context().idempotency_key)}")

    @task
    async def work(ctx: Context) -> str:
        for order in ORDERS:
            if 150 > LIMIT:
                try:
                    await ctx.approve("refund", order)
                except ApprovalRejectedError:
                    return "rejected"
            await PAYMENT
        return "paid"

    @task
    async def child(order: str) -> str:
        return await pay(order)
"""
PAYMENTS = [
    "ctx.once(pay, order, key=order)",
    "ctx.step(pay, order)",
    "ctx.step(charge, order)",
    "ctx.call(child, order)",
    "ctx.send('bank', order)",
    "ctx.sleep(1)",
]
SKIPS = [("LIMIT = 100", "LIMIT = 200"), ("150 > LIMIT", "150 < LIMIT")]


@pytest.mark.slow
@sampled(
    pytest.mark.parametrize("edit", SKIPS),
    pytest.mark.parametrize("payment", PAYMENTS),
    pytest.mark.parametrize("head", ["for order in ORDERS:", "if order := 'a':"]),
)
async def test_a_rejected_refund_is_not_paid(app, head, payment, edit):
    text = REFUND.replace("for order in ORDERS:", head).replace("PAYMENT", payment)
    await app.start(text.replace("ORDERS", "'ab'"))
    await app.deploy(*edit)
    await app.decide("refund", approve=False)
    assert "step 'approve refund' of entry 1" in await app.parked()
    await app.resolve(keep=True)
    assert "--keep never skips a decision" in await app.parked()
    await app.deploy()
    assert (await app.result(), app.ledger) == ("rejected", [])


@pytest.mark.slow
@sampled(
    pytest.mark.parametrize(
        "wait",
        [
            "ctx.wait('go')",
            "ctx.wait('go', key='k')",
            "ctx.wait('go', key='k', timeout_ms=days(1))",
            "asyncio.gather(ctx.wait('go'), ctx.sleep(hours(1)))",
            "asyncio.gather(ctx.wait('go'), ctx.wait('other'))",
        ],
    ),
    pytest.mark.parametrize("edit", [SKIPS[0], ("dollars > LIMIT", "dollars > 2 * LIMIT")]),
)
async def test_a_signal_is_a_decision_too(app, wait, edit):
    await app.start(f"""
        LIMIT = 100

        @task
        async def work(ctx: Context) -> None:
            for dollars in [1, 150]:
                if dollars > LIMIT:
                    await {wait}
                await ctx.once(pay, str(dollars), key=str(dollars))
    """)
    await app.deploy(*edit)
    assert await verdicts(app.cluster.client, app.agent) == {"parked": 1}
    await app.signal("go", False)
    assert "effect '150' is new" in await app.parked()
    await app.resolve(keep=True)
    assert re.search("--keep (never skips a decision|does not help)", await app.parked())
    assert app.ledger == ["pay 1"]


async def test_the_command_does_not_claim_to_resolve_a_skipped_rejection(app):
    await app.start(REFUND.replace("ORDERS", "'a'").replace("PAYMENT", PAYMENTS[0]))
    await app.deploy(*SKIPS[0])
    await app.decide("refund", approve=False)
    run = Shell(app.cluster.client.endpoints).run
    assert "--keep would park it again" in await run("coord task resolve --all --keep --yes")
    assert "although it was rejected" in await run("coord task resolve --all --rerun --yes")
    assert await app.parked()
    assert app.ledger == []


async def test_a_rerun_discards_a_decision_that_the_code_no_longer_asks_for(app):
    await app.start(REFUND.replace("ORDERS", "'a'").replace("PAYMENT", PAYMENTS[0]))
    await app.deploy(*SKIPS[0])
    await app.decide("refund")
    await app.resolve(rerun=True)
    assert (await app.result(), app.ledger) == ("paid", ["pay a"])


ACTION = """
    async def charge(order: str) -> str:
        return act(f"pay {order}") + current_context().idempotency_key[:0]

    @task
    async def child(order: str) -> str:
        return await pay(order)

    @task
    async def work(ctx: Context) -> list[str]:
        receipts = [await CALL for order in "ab"]
        await END
        return receipts
"""
# The call, its edit, and how often `--keep` is needed. It pairs only calls of the same kind with
# the same data, so the other edits need a rollback.
RENAMES = [
    ("ctx.once(pay, order, key=order)", ("key=order", "key=f'pay {order}'"), 2),
    ("ctx.step(charge, order)", ("charge", "take_money"), 1),
    ("ctx.step(charge, order)", ("(charge, order)", "(lambda: charge(order), key=order)"), 0),
    ("ctx.step(charge, order)", ("step(charge, order)", "once(charge, order, key=order)"), 0),
    ("ctx.call(child, order)", ("child", "cashier"), 1),
]


@pytest.mark.slow
@sampled(
    pytest.mark.parametrize("end", ["ctx.wait('go')", "ctx.sleep(seconds(50))"]),
    pytest.mark.parametrize(("call", "edit", "keeps"), RENAMES),
)
async def test_a_renamed_action_parks_before_it_happens_again(app, call, edit, keeps, end):
    await app.start(ACTION.replace("CALL", call).replace("END", end))
    await app.deploy(*edit)
    assert await verdicts(app.cluster.client, app.agent) == {"parked": 1}
    await app.signal()
    assert await app.parked()
    for _ in range(keeps):
        await app.resolve(keep=True)
    if not keeps:
        await app.deploy()
    assert await app.result() == ["did pay a", "did pay b"]
    assert app.ledger == ["pay a", "pay b"]


async def test_a_renamed_key_in_a_gather_is_not_excused_by_its_sibling(app):
    await app.start("""
        @task
        async def work(ctx: Context) -> None:
            await asyncio.gather(ctx.once(pay, "a", key="a"), ctx.once(ask, "b", key="b"))
            await ctx.sleep(seconds(50))
    """)
    for edit in ('key="a"', 'key="c"'), ('key="b"', 'key="c"'):
        await app.deploy(*edit)
        await app.cluster.advance(60)
        assert "effect 'c' is new" in await app.parked()
    assert app.ledger == ["pay a", "ask b"]


@pytest.mark.parametrize("stop", ["await asyncio.sleep(3_600)", "raise TimeoutError"])
async def test_a_step_that_may_have_charged_keeps_its_idempotency_key(app, stop):
    await app.start(f"""
        async def charge() -> None:
            act(current_context().idempotency_key)
            {stop}

        @task
        async def work(ctx: Context) -> None:
            await ctx.step(charge)
    """)
    app.workers.kill()
    await app.deploy("charge", "take_money")
    if (await app.task.info()).finished:
        await app.tasks.retry(app.task.task_id)
    await app.cluster.advance(60)
    assert "in place of step 'charge' of entry 1" in await app.parked()
    assert len(set(app.ledger)) == 1


ARTICLE = """
    @task
    async def work(ctx: Context) -> str:
        text = await ctx.step(ask, "tides", key="draft")
        await ctx.send("editors", text)
        await ctx.wait("go")
        return text
"""


@pytest.mark.parametrize("edit", [('key="draft"', 'key="first"'), (', key="draft"', "")])
async def test_another_key_does_not_replace_the_text_that_was_approved(app, edit):
    await app.start(ARTICLE)
    await app.deploy(*edit)
    await app.signal()
    assert "in place of step 'draft'" in await app.parked()
    await app.resolve(keep=True)
    assert (await app.result(), app.ledger) == ("tides 1", ["ask tides"])


SEND = 'await ctx.send("editors", text)'


async def test_keep_does_not_let_an_inserted_action_pass_a_signal(app):
    await app.start(ARTICLE)
    await app.deploy(SEND, f"await ctx.once(pay, 'a', key='a'); {SEND}")
    await app.signal()
    await app.resolve(keep=True)
    assert "--keep does not let a new call pass a decision" in await app.parked()
    assert app.ledger == ["ask tides"]


async def test_a_step_may_not_take_the_place_of_an_action(app):
    await app.start(ARTICLE)
    await app.deploy(SEND, "await ctx.step(act, 'mail')")
    await app.signal()
    assert "in place of step 'send' of entry 2" in await app.parked()


@pytest.mark.slow
@pytest.mark.parametrize(
    "edit",
    [
        ("order = ", "await ctx.uuid(); order = "),
        ("trace = await ctx.uuid()", "pass"),
        (
            "trace = await ctx.uuid()",
            "pass",
            "await ctx.once",
            "trace = await ctx.uuid(); await ctx.once",
        ),
    ],
)
async def test_equal_calls_are_not_paired_by_order_once_they_are_rearranged(app, edit):
    await app.start("""
        @task
        async def work(ctx: Context) -> str:
            trace = await ctx.uuid()
            order = str(await ctx.uuid())
            await ctx.once(pay, order, key="pay")
            await ctx.wait("go")
            return f"pay {order}"
    """)
    await app.deploy(*edit)
    await app.signal()
    assert await app.parked()
    await app.deploy()
    assert [await app.result()] == app.ledger


async def test_a_decision_to_keep_outlives_a_comment(app):
    await app.start(ARTICLE)
    edit = 'key="draft"', 'key="first"'
    await app.deploy(*edit)
    await app.signal()
    await app.workers.stop()
    await app.resolve(keep=True)
    await app.deploy(*edit, "return text", "return text  # as approved")
    assert await app.result() == "tides 1"
