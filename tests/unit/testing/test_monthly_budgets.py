"""A monthly budget resets at local midnight on the first, where the month of `coord cost` ends."""

import json
from datetime import UTC, datetime, timedelta

import pytest

from agentnode import Agent, Context, WorkflowBudget
from coord.client import InvalidArgumentError, LimitBudget
from coord.common.cron import zone_of
from coord.common.months import month_number, month_offsets
from coord.core.scheduling.limits.months import MAX_OFFSETS, Months
from tests.support.dashboard import dashboard
from tests.support.deployments import check_state, checked_cluster
from tests.support.pages import Shell

agent = Agent()


@agent.task(limits={"usd": 6}, labels={"tenant": "acme"})
async def spend(ctx: Context) -> None:
    ctx.charge("usd", 6)


def unix_ms(moment: datetime) -> int:
    return int(moment.timestamp()) * 1_000


# Havana repeats midnight on some firsts of November, and Casablanca's offset follows Ramadan.
@pytest.mark.parametrize(
    "zone", ["", "Europe/Berlin", "America/Havana", "Africa/Casablanca", "Pacific/Kiritimati"]
)
def test_the_core_starts_each_month_at_local_midnight(zone):
    now_ms = unix_ms(
        datetime(2090, 1, 1, tzinfo=UTC) if not zone else datetime(2026, 1, 1, tzinfo=UTC)
    )
    months = Months(zone, month_offsets(zone, now_ms, MAX_OFFSETS))
    first_year = datetime.fromtimestamp(now_ms // 1_000, UTC).year
    for year in range(first_year, first_year + 19):
        for month in range(1, 13):
            start_ms = unix_ms(datetime(year, month, 1, tzinfo=zone_of(zone)))
            number = month_number(year, month)
            assert months.start_ms(number) == start_ms
            assert [months.month_at(start_ms - 1), months.month_at(start_ms)] == [
                number - 1,
                number,
            ]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("zone", "by", "resets"),
    [
        ("Europe/Berlin", "tenant", ("2027-02-28 23:00", "2027-03-31 22:00")),
        ("America/New_York", "", ("2027-03-01 05:00", "2027-04-01 04:00")),
    ],
)
async def test_a_month_agrees_with_the_costs_across_daylight_saving_time(zone, by, resets):
    march, april = (datetime.fromisoformat(f"{one}Z") for one in resets)
    async with checked_cluster(start=march - timedelta(minutes=1)) as cluster:
        client, shell = cluster.client, Shell(cluster.client.endpoints)
        options = f"--per month --timezone {zone}" + (f" --by {by}" if by else "")
        shown = await shell.run(f"coord limit set usd --budget 10 {options}")
        assert f"10 per month ({zone})" in shown
        assert f"{resets[0]}:00 UTC" in shown
        cluster.work(agent)
        for _ in range(4):
            await spend.submit()

        async def completed_by(moment: datetime) -> int:
            await cluster.advance(moment - cluster.now)
            check_state(cluster)
            return (await client.queues.get("default")).completed_total

        second = timedelta(seconds=1)
        assert await completed_by(march - second) == 1
        assert await completed_by(march + second) == 2
        await shell.run("coord limit set usd --amount 12")
        assert await completed_by(april - second) == 3
        used = await (client.limits.get_key("usd", "acme") if by else client.limits.get("usd"))
        assert (used.spent, used.resets_at_unix_ms) == (12, unix_ms(april))
        assert await completed_by(april + second) == 4
        for month, amount in ("02", 6), ("03", 12), ("04", 6):
            report = await shell.run(f"coord -o json cost --month 2027-{month} --timezone {zone}")
            assert sum(one["amount"] for one in json.loads(report)["charges"]) == amount


async def test_spending_is_kept_unless_the_period_changes():
    async with checked_cluster(start=datetime(2027, 3, 10, tzinfo=UTC)) as cluster:
        limits = cluster.client.limits
        await limits.set("usd", budget=LimitBudget(10, per="month"))
        cluster.work(agent)
        await (await spend.submit()).result()
        tokyo = LimitBudget(10, per="month", timezone="Asia/Tokyo", hard=True)
        for budget, spent in (tokyo, 6), (LimitBudget(10), 0):
            await limits.set("usd", budget=budget)
            found = await limits.get("usd")
            assert (found.budget, found.spent) == (budget, spent)
        assert found.resets_at_unix_ms == 0


@pytest.mark.parametrize(
    ("zone", "why"),
    [
        ("Asia/Kolkata", "not a whole number of hours"),
        ("Australia/Lord_Howe", "not a whole number of hours"),
        ("Berlin", "zone 'Berlin': did you mean 'Europe/Berlin'"),
    ],
)
async def test_an_unsuitable_zone_is_refused(cluster, zone, why):
    with pytest.raises(InvalidArgumentError, match=why):
        await cluster.client.limits.set("usd", budget=LimitBudget(1, per="month", timezone=zone))
    assert not await cluster.client.limits.list()


@pytest.mark.parametrize(
    "options", [{"per": "week"}, {"per": "month", "period_ms": 1}, {"timezone": "Asia/Tokyo"}]
)
def test_contradictory_options_are_refused(options):
    with pytest.raises(ValueError, match='"month"'):
        LimitBudget(1, **options)


async def test_a_workflow_declares_the_same_options(cluster):
    own, options = Agent(), {"per": "month", "timezone": "Asia/Tokyo", "hard": True}

    @own.task()
    async def one() -> int:
        return 1

    @own.workflow(budget=WorkflowBudget(7, **options))
    def flow():
        return one.node()

    await flow.start()
    assert (await cluster.client.limits.get("flow/budget")).budget == LimitBudget(7, **options)


@pytest.mark.slow
async def test_the_dashboard_keeps_the_options():
    async with dashboard() as d:
        options = {"per": "month", "timezone": "Asia/Tokyo", "hard": True}
        await d.cluster.client.limits.set("usd", budget=LimitBudget(7, **options))
        page = await d.get("limit", name="usd")
        assert "per month (Asia/Tokyo), hard" in page.text
        assert [
            "checked" in one.attrs for one in page.all("input") if one.attrs.get("name") == "hard"
        ] == [True]
        await d.press(page, "Change", budget="8", hard="true")
        assert (await d.cluster.client.limits.get("usd")).budget == LimitBudget(8, **options)
