"""Programs that the default rules of 0.9.0 get wrong, with the faults or edits that it takes.

Each is a pair of cases. The second lacks the trigger, so the oracle must accept it."""

from __future__ import annotations

import textwrap
from dataclasses import replace
from typing import Any

from tests.edit_search.oracle.generator import SETTINGS
from tests.edit_search.oracle.ledger import Release
from tests.edit_search.oracle.library import with_library
from tests.edit_search.oracle.trial import Case
from tests.edit_search.oracle.world import Service

_FAILS_ONCE = Service(failures=1)


def program(body: str, child: str = "") -> Release:
    source = ""
    for signature, text in (("child(ctx, given: str)", child), ("main(ctx)", body)):
        if text:
            lines = textwrap.indent(textwrap.dedent(text).strip(), "    ")
            source += f"@agent.task()\nasync def {signature}:\n{lines}\n"
    return Release(with_library(source), SETTINGS)


def _after_setting(old: Release, settings: dict[str, Any], **plan: Any) -> tuple[Case, Case]:
    return _after_deploy(old, replace(old, settings=SETTINGS | settings), **plan)


def _after_deploy(old: Release, new: Release, **plan: Any) -> tuple[Case, Case]:
    case = Case(old, new, may_stop=True, **{"deploy_at": 0} | plan)
    return case, replace(case, new=old, may_stop=False)


def _after_failure(old: Release, **services: Service) -> tuple[Case, Case]:
    return Case(old, services=services), Case(old)


_QUOTE = program("""
    offer = await ctx.step(quote, "price")
    await ctx.wait("accepted")
    await ctx.once(pay, "invoice", offer.discount, key="invoice")
""")
_NOTES = """
    account = Account("ann")
    await ctx.step(account.take_notes, "research")
    {}
    await ctx.once(pay, "publish", list(account.notes), key="publish")
"""
_TOOL_LOOP = program("""
    for turn in range(2):
        try:
            return await ctx.once(pay, "refund", key=f"tool-{turn}")
        except Exception:
            await ctx.step(ask, "model", turn)
""")
_SLOW_REFUND = Case(_TOOL_LOOP, services={"refund": Service(seconds=3)})

KNOWN_FAULTS: dict[str, tuple[Case, Case]] = {
    "an effect's key answers for another amount": _after_setting(
        program("""
            await ctx.once(pay, "payout", settings["limit"], key="payout")
            await ctx.sleep(60_000)
            await ctx.once(pay, "booking", settings["limit"], key="booking")
        """),
        {"limit": 900},
    ),
    "a lambda gets the outcome of another item": _after_setting(
        program("""
            found = [await ctx.step(lambda: ask(item)) for item in settings["items"]]
            await ctx.wait("go")
            await ctx.once(pay, "settle", found, key="settle")
        """),
        {"items": ["cy", "bob"]},
    ),
    "a raised limit skips a child's rejection": _after_setting(
        program(
            """
            if settings["limit"] < 700:
                await ctx.call(child, "700")
            await ctx.once(pay, "refund", key="refund")
            """,
            child='await ctx.approve("refund", given)',
        ),
        {"limit": 1_000},
        approves=False,
        retries=False,
    ),
    "an old verdict passes a new draft": _after_setting(
        program("""
            draft = await ctx.step(ask, "write", settings["model"])
            await ctx.step(ask, "moderate", draft, key="moderation")
            await ctx.sleep(60_000)
            await ctx.once(pay, "publish", draft, key="publish")
        """),
        {"model": "large"},
    ),
    "a renamed field loses its value": _after_deploy(
        _QUOTE, replace(_QUOTE, source=_QUOTE.source.replace("discount", "rebate"))
    ),
    "a retry with a new setting repeats a child": _after_setting(
        program(
            """
            await ctx.call(child, settings["model"])
            await ctx.step(ask, "crm")
            """,
            child='await ctx.once(pay, "refund", key="refund")',
        ),
        {"model": "large"},
        services={"crm": Service(is_down=True)},
        deploy_at=None,
    ),
    "a retry loop changes the idempotency key": _after_failure(
        program("""
            for _ in range(3):
                try:
                    return await ctx.step(charge, "card")
                except ConnectionError:
                    pass
        """),
        card=Service(failures=1, loses_replies=True),
    ),
    "a retry pays after the fallback has paid": _after_failure(
        program("""
            try:
                await ctx.step(charge, "first")
            except ConnectionError:
                await ctx.once(pay, "second", key="fallback")
                await ctx.step(ask, "alert")
        """),
        first=_FAILS_ONCE,
        alert=_FAILS_ONCE,
    ),
    "a retry ships a refunded order": _after_failure(
        program("""
            await ctx.once(pay, "card", key="card")
            try:
                await ctx.step(charge, "shipment")
            except ConnectionError:
                await ctx.once(pay, "refund", key="refund")
                raise
        """),
        shipment=_FAILS_ONCE,
    ),
    "a new setting gives a lost charge a new key": _after_setting(
        program('await ctx.step(charge, "card", settings["limit"])'),
        {"limit": 900},
        services={"card": Service(is_down=True, loses_replies=True)},
        deploy_at=None,
    ),
    "a step's change to its object is lost": (
        Case(program(_NOTES.format("await ctx.sleep(60_000)")), may_stop=True),
        Case(program(_NOTES.format("")), may_stop=True),
    ),
    "a timeout loses finished results": tuple(
        Case(
            program(f"""
                found = []

                async def search(label, seconds):
                    await ctx.pause(label, seconds)
                    found.append(await ctx.step(ask, label))

                try:
                    async with ctx.timeout("searches", 10):
                        await asyncio.gather(search("slow", 0), search("quick", {pause}))
                except TimeoutError:
                    pass
                await ctx.sleep(60_000)
                await ctx.once(pay, "report", found, key="report")
            """),
            services={"slow": Service(seconds=60), "quick": Service(seconds=1)},
        )
        for pause in (1, 0)
    ),
    "a tool loop repeats an effect of unknown outcome": (
        replace(_SLOW_REFUND, kills=(0,), may_stop=True),
        _SLOW_REFUND,
    ),
}
