"""The hourly totals outlast the history, count each call once, and agree with the budgets."""

from __future__ import annotations

import asyncio
import csv
import io
import json
from functools import partial
from itertools import pairwise

import pytest

from agentnode import Agent, Context, days, hours, key, minutes
from agentnode.handler.requests import record_model_call
from coord.client import (
    Budget,
    Charges,
    ChargeTotal,
    Client,
    CoordError,
    PermissionDeniedError,
)
from coord.core.costs.state import cost_tables
from coord.testing import LocalCluster
from tests.support.dashboard import dashboard
from tests.support.deployments import checked_cluster
from tests.support.old_rules import found_at
from tests.support.pages import Shell

agent = Agent(queue="llm")
BY_TENANT = "label:tenant"


@agent.task(limits={"tokens": 2_000}, labels={"tenant": key("tenant")})
async def work(ctx: Context, tenant: str, how: str = "call") -> None:
    async def call() -> None:
        record_model_call(
            ctx, {"model": "cent", "nano_usd": 10**7}, "cent", charges={"tokens": 700}
        )

    if how == "call":
        await ctx.step(call)
    elif how == "charge":
        ctx.charge("tokens", 5)


@pytest.fixture
async def cluster():
    async with checked_cluster() as running:
        await limit_tenants(running.client)
        yield running


async def limit_tenants(client: Client) -> None:
    await client.limits.set("tokens", budget=Budget(10**9), by="tenant")


async def call(client: Client, *models: str, queue: str = "q", **labels: str) -> None:
    """Report a call of one dollar to each model."""
    await client.tasks.submit(queue, b"", labels=labels)
    (task,) = await client.tasks.claim([queue])
    calls = [
        {"number": number, "model": model, "nano_usd": 10**9}
        for number, model in enumerate(models or ["m"], 1)
    ]
    await client.limits.charge(task, Charges({}, {}, calls))
    await client.tasks.complete(task, b"")


async def spent(client: Client, by: str = BY_TENANT, **query) -> tuple[dict[str, int], list[str]]:
    """Return the calls of each group, and the reasons of the gaps."""
    report = await client.history.cost(by=by, **query)
    return {name: one.calls for name, one in report.groups.items()}, [g.reason for g in report.gaps]


def now_ms(cluster: LocalCluster) -> int:
    return int(cluster.now.timestamp() * 1_000)


async def next_hour(cluster: LocalCluster) -> int:
    await cluster.advance(seconds=(hours(1) - now_ms(cluster) % hours(1)) / 1_000 + 1)
    return now_ms(cluster) // hours(1) * hours(1)


@pytest.mark.slow
async def test_totals_last_400_days_whatever_happens_to_the_history(cluster) -> None:
    client, start_ms = cluster.client, now_ms(cluster)
    await call(client, "a", "b", tenant="acme", user="ann")
    await client.history.configure(enabled=False)
    await call(client, "a", tenant="bolt")
    await client.queues.delete("q", force=True)
    await cluster.lose_leader()
    await cluster.advance(days=400)
    assert await spent(client) == ({"acme": 2, "bolt": 1}, [])
    assert await spent(client, "model", labels={"tenant": "acme"}) == ({"a": 1, "b": 1}, [])
    assert not (await client.history.cost()).from_history
    assert (await spent(client, "label:user"))[0] == (await spent(client, "run"))[0] == {}
    await cluster.advance(days=31)
    await call(client, tenant="new")
    assert await spent(client, since_unix_ms=start_ms) == ({"new": 1}, ["expired"])
    assert len(cost_tables(cluster._server.state_machine.state).rows) == 1


async def test_a_budget_is_the_sum_of_its_rows(cluster) -> None:
    client = cluster.client
    cluster.work(agent)
    for how in "call", "call", "charge", "nothing":
        await (await work.submit("acme", how)).result()
    rows = (("billed", 1_400), ("charge", 5), ("estimate", 2_000))
    expected = tuple(ChargeTotal("acme", "tokens", *row) for row in rows)
    assert (await client.limits.get_key("tokens", "acme")).spent == 3_405
    for use_totals in True, False:
        report = await client.history.cost(by=BY_TENANT, use_totals=use_totals)
        assert (report.charges, report.total.calls) == (expected, 2)


@pytest.mark.parametrize("tracks_more", [False, True])
async def test_a_late_report_replaces_an_unknown_call_in_its_hour(
    cluster, tracks_more, capsys
) -> None:
    client = cluster.client
    await client.tasks.submit("q", b"", labels={"tenant": "acme"})
    (task,) = await client.tasks.claim(["q"], lease_ttl_ms=5_000)
    started = {"model": "m", "kind": "KIND_STARTED", "estimated_tokens": 90}
    calls = [{**started, "number": n, "request": n, "charges": {"tokens": 90}} for n in (1, 2)]
    await client.limits.charge(task, Charges({}, {}, calls))
    await cluster.advance(hours=2)

    async def check(unknown: int, rejected: int, /, **charges: int) -> None:
        assert (await client.limits.get_key("tokens", "acme")).spent == sum(charges.values())
        for use_totals in True, False:
            report = await client.history.cost(by=BY_TENANT, use_totals=use_totals)
            assert {one.kind: one.amount for one in report.charges} == charges
            assert report.total[-3:] == (unknown, 90 * unknown, rejected)
            assert (report.total.calls, report.total.unpriced_calls) == (2 - rejected, unknown)

    await check(2, 0, unknown=180)
    assert "2 (~180 tokens)" in await Shell(client.endpoints).run("coord cost")
    assert "leave out 2 of 2 calls, whose usage is unknown" in capsys.readouterr().err
    assert [one.unknown for one in await client.history.model_calls(task.task_id)] == [True] * 2
    if tracks_more:
        await client.history.set_cost_label("team")
    billed = {"number": 3, "request": 1, "model": "m", "nano_usd": 1, "charges": {"tokens": 70}}
    rejected = {"number": 4, "request": 2, "model": "m", "kind": "KIND_REJECTED"}
    await client.limits.charge(task, Charges({"tokens": 70}, {}, [billed, rejected]))
    await check(0, 1, billed=70)
    await Shell(client.endpoints).run("coord cost")
    said = capsys.readouterr().err
    assert "charge no budget and do not count as calls: 1; the provider may still bill" in said
    assert len((await client.history.cost(interval_ms=hours(1))).intervals) == 1


async def test_partial_hours_are_exact_while_the_history_has_them(cluster) -> None:
    client, start_ms = cluster.client, await next_hour(cluster)
    for _ in range(9):
        await call(client, tenant="acme")
        await cluster.advance(minutes=20)
    cuts = [start_ms + minutes(at) for at in (0, 10, 30, 60, 130, 180)]

    async def parts() -> list[tuple[int, list[str]]]:
        found = [
            await spent(client, since_unix_ms=since, until_unix_ms=until)
            for since, until in [*pairwise(cuts), (cuts[1], cuts[4])]
        ]
        return [(calls.get("acme", 0), gaps) for calls, gaps in found]

    assert await parts() == [(count, []) for count in (1, 1, 1, 4, 2, 6)]
    await cluster.advance(days=30)
    assert await parts() == [(count, ["rounded"]) for count in (3, 0, 0, 6, 0, 6)]
    report = await client.history.cost(interval_ms=hours(1))
    assert ([one.calls for one in report.intervals.values()], report.gaps) == ([3, 3, 3], ())


async def test_a_label_that_is_tracked_again_counts_nothing_twice(cluster) -> None:
    client = cluster.client
    for enabled in True, False, True:
        await client.history.set_cost_label("team", enabled=enabled)
        await call(client, team="red")
    assert await spent(client, "label:team") == ({"red": 3}, [])
    for number in range(6):
        await client.history.set_cost_label(f"more{number}")
    with pytest.raises(CoordError, match="cost labels"):
        await client.history.set_cost_label("ninth")


@pytest.mark.slow
@pytest.mark.parametrize("flood", ["model", "user", "queue"])
async def test_a_flood_costs_no_other_tenant_its_totals(cluster, flood) -> None:
    client = cluster.client
    await client.cluster.set_quota(16 * 1024 * 1024)
    await client.history.set_cost_label("user")
    await call(client, tenant="early", user="eve")
    for number in range(150):
        given = {"model": "m", "user": "u", "queue": "q", flood: f"n{number}"}
        await call(client, given.pop("model"), tenant="noisy", **given)
    await call(client, "late", tenant="late", user="lee")
    assert len(cost_tables(cluster._server.state_machine.state).rows) < 70
    assert await spent(client) == ({"noisy": 150, "early": 1, "late": 1}, [])
    assert await spent(client, "model", labels={"tenant": "late"}) == ({"late": 1}, [])
    models, gaps = await spent(client, "model")
    assert (sum(models.values()), models["(other)"] > 50, gaps) == (152, True, ["overflow"])


@pytest.mark.slow
async def test_a_full_namespace_keeps_its_total_and_leaves_space_for_others(cluster) -> None:
    client = cluster.client
    await client.cluster.set_quota(4 * 1024 * 1024)
    for number in range(60):
        await call(client, tenant=f"t{number}")
    tenants, gaps = await spent(client)
    assert (sum(tenants.values()), "(other)" in tenants, gaps) == (60, True, ["overflow"])
    assert await spent(client, "") == ({"": 60}, [])
    assert await spent(client, labels={"tenant": "t59"}) == ({}, ["overflow"])
    async with Client(client.endpoints, namespace="other") as other:
        await call(other, "a", "b")
        assert await spent(other, "model") == ({"a": 1, "b": 1}, [])


@pytest.mark.slow
async def test_without_space_for_hours_the_totals_continue_by_day(cluster, monkeypatch) -> None:
    monkeypatch.setattr("coord.core.costs.adding._share", lambda _, others: 10_000)
    client, start_ms, models = cluster.client, await next_hour(cluster), ["a", "b", "c", "d"]
    for _ in range(140):
        await call(client, *models)
        await cluster.advance(hours=1)
    cut_ms = start_ms + hours(130) - 1
    assert await spent(client, "", until_unix_ms=cut_ms) == ({"": 520}, [])
    assert await spent(client, "", since_unix_ms=cut_ms) == ({"": 40}, [])
    assert await spent(client, "", interval_ms=hours(1)) == ({"": 560}, ["rounded"])
    assert await spent(client, "", interval_ms=days(1)) == ({"": 560}, [])


async def test_more_rows_than_fit_a_page(cluster) -> None:
    for batch in range(7):
        await call(cluster.client, *[f"m{batch}-{number}" for number in range(100)])
    models, gaps = await spent(cluster.client, "model")
    assert (len(models), set(models.values()), gaps) == (700, {1}, [])


@pytest.mark.slow
@pytest.mark.parametrize(
    ("command", "left"),
    [
        ("coord erase --label tenant=acme --yes --wait", {"bolt": 1}),
        ("coord erase --label tenant=acme --label user=bob --yes --wait", {"acme": 2, "bolt": 1}),
        ("coord erase --namespace ns --all --yes --wait", {}),
        ("coord history erase --queue q", {"acme": 1}),
    ],
)
async def test_erasure(cluster, command, left) -> None:
    await call(cluster.client, tenant="outside")
    connect = partial(Client, cluster.client.endpoints, namespace="ns")
    async with connect() as client:
        await limit_tenants(client)
        await call(client, tenant="acme", user="ann")
        await call(client, tenant="bolt")
    await cluster.advance(days=40)
    async with connect() as client:
        await call(client, tenant="acme", queue="other")
        await Shell(client.endpoints).run(f"{command} --namespace ns")
        assert await spent(client) == (left, [])
        await cluster.advance(seconds=1)
        rows = cost_tables(cluster._server.state_machine.state).rows
        assert {row.series.labels[0][1] for row in rows.values()} == {"outside", *left}
    assert await spent(cluster.client) == ({"outside": 1}, [])


async def test_an_erased_run_is_subtracted_once(cluster) -> None:
    client = cluster.client
    cluster.work(agent)
    handles = [await work.submit("acme") for _ in range(3)]
    for handle in handles:
        await handle.result()
    await client.history.set_cost_label("team")
    await asyncio.gather(*[client.history.erase(handles[0].task_id) for _ in range(2)])
    await client.history._erase(None, task_id=handles[1].task_id, queue="not its queue")
    report = await client.history.cost(by=BY_TENANT)
    assert (report.total.calls, report.charges) == (2, (("acme", "tokens", "billed", 1_400),))


async def test_a_reader_sees_only_its_queues_and_tracks_no_labels() -> None:
    async with LocalCluster(roles=["worker"]) as cluster:
        admin = cluster.client
        await limit_tenants(admin)
        for name in "own", "other":
            await call(admin, queue=name, tenant=name)
        await admin.history.configure(enabled=False)
        await admin.auth.put_role("narrow", ["read queue:own"])
        await admin.auth.put_user("eve", ["narrow"])
        async with Client(token=(await admin.auth.create_token("eve")).text) as eve:
            assert await spent(eve) == ({"own": 1}, [])
            with pytest.raises(PermissionDeniedError):
                await eve.history.set_cost_label("tenant", enabled=False)


@pytest.mark.slow
async def test_a_month_as_csv(cluster) -> None:
    client, shell = cluster.client, Shell(cluster.client.endpoints)
    await call(client, tenant="earlier")
    await cluster.advance(days=31)
    month = f"{cluster.now:%Y-%m}"
    names = {
        "=1+1": "'=1+1",
        " @x": "' @x",
        "a;-b": "a;'-b",
        'é,"q"': 'é,"q"',
        "a\u202eb": "a\\u202eb",
    }
    for name in names:
        await call(client, tenant=name)
    async with cluster.work(agent):
        await (await work.submit("acme")).result()
    await cluster.advance(days=31)
    await call(client, tenant="later")
    printed = await shell.run(f"coord cost --by label:tenant --month {month} -o csv")
    assert printed.startswith("\ufefftenant,kind,usd,calls,")
    rows = csv.DictReader(io.StringIO(printed[1:]))
    assert {(row["tenant"], row["kind"], row["usd"], row["amount"]) for row in rows} == {
        *[(name, "calls", "1.000000000", "0") for name in names.values()],
        ("acme", "calls", "0.010000000", "0"),
        ("acme", "billed", "0", "700"),
    }


async def test_the_command_and_the_page_show_charges() -> None:
    async with dashboard() as user:
        shell = Shell(user.cluster.client.endpoints)
        await limit_tenants(user.cluster.client)
        assert "team, tenant" in await shell.run("coord history set --cost-label team")
        user.cluster.work(agent)
        for how in "call", "nothing":
            await (await work.submit("acme", how)).result()
        lines = (await shell.run("coord cost --by label:tenant")).splitlines()
        assert lines[-1].split() == ["acme", "tokens", "(total)", "2,700"]
        charges = json.loads(await shell.run("coord -o json cost"))["charges"]
        assert [(one["key"], one["amount"]) for one in charges] == [("", 2_000), ("cent", 700)]
        page = await user.get("cost", key="tenant", since="365d")
        assert page.texts("td")[-4:] == ["acme", "tokens", "(total)", "2,700"]


async def test_calls_around_an_upgrade_and_a_new_label_count_once(monkeypatch) -> None:
    found_at(monkeypatch, 9)
    async with checked_cluster() as cluster:
        client = cluster.client
        await limit_tenants(client)

        async def calls(count: int) -> None:
            for _ in range(count):
                await call(client, tenant="acme", team="red")

        async def change() -> None:
            await calls(3)
            await client.cluster.raise_level()
            await calls(3)
            await client.history.set_cost_label("team")

        await asyncio.gather(change(), *[call(client, queue=f"q{n}") for n in range(20)])
        await calls(2)
        assert await spent(client) == ({"": 20, "acme": 8}, [])
        assert await spent(client, "label:team") == ({"": 20, "red": 8}, [])
        await cluster.advance(days=30)
        assert await spent(client, labels={"tenant": "acme"}) == ({"acme": 5}, ["expired"])
        assert await spent(client, labels={"team": "red"}) == ({"acme": 2}, ["expired"])
        assert await spent(client, since_unix_ms=now_ms(cluster) - days(20)) == ({}, [])
