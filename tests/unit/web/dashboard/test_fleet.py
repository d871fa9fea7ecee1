"""What the dashboard and `coord task list --roots` show of a fleet of runs."""

import json
import random

import pytest

from agentnode import Agent, Context
from coord.client import Client, Parent, TaskFilter, TaskSpec
from coord.client.tasks.listing import summarize_tasks
from coord.core.base import sharded
from coord.core.children import roots
from coord.node.rpc.call import Call
from coord.web.dashboard.summaries import brief
from coord.workflow.builder import WorkflowBuilder
from tests.support.dashboard import dashboard
from tests.support.pages import Shell
from tests.support.sample_fleet import GOALS, agent, start_fleet

MARKUP = "<img src=x onerror=alert(1)>"


async def fleet_of(user):
    user.cluster.work(agent)
    await user.cluster.advance(1)
    ids = await start_fleet(user.cluster.client)
    await user.cluster.advance(10)
    return ids


async def rows_of(user, **query):
    rows = [one.texts("td") for one in (await user.get("runs", **query)).all("tbody tr")]
    return {one[0]: one for one in rows}


async def parent_in(client, queue, **options):
    await client.tasks.submit(queue, b"", **options)
    (claim,) = await client.tasks.claim([queue], lease_ttl_ms=600_000)
    return claim, Parent(claim.task_id, claim.fencing_token)


@pytest.fixture
def requests(monkeypatch):
    """The calls whose requests the node has parsed."""
    seen, parse = {}, Call.parse
    monkeypatch.setattr(
        Call, "parse", lambda call, kind: parse(seen.setdefault(id(call), call), kind)
    )
    return seen


async def test_each_run_has_one_row_that_says_what_it_waits_for(requests):
    async with dashboard() as user:
        ids = await fleet_of(user)
        rows = await rows_of(user)
        assert {case: rows[one][3] for case, one in ids.items()} == {
            "approval": "approval merge",
            "lock": "lock deploy/staging",
            "budget": "budget tokens in child plan",
            "child": "signal ci-finished in child code",
            "pause": "paused",
            "reply": "a reply from reviewer/security",
            "timer": "a timer",
            "dead": "PermanentError: git push failed: src refspec master does not match any",
            "done": "",
            "question": "approval delete in child code",
        }
        assert all(rows[one][1].endswith(f"goal: {GOALS[case]}") for case, one in ids.items())
        assert {rows[one][1] for one in rows.keys() - ids.values()} == {
            "review mailbox=reviewer/style",
            "review mailbox=reviewer/security",
        }
        listed = await Shell(user.cluster.client.endpoints).run("coord task list --roots -o json")
        assert [one["task_id"] for one in json.loads(listed)["tasks"]] == [*rows][::-1]

        table = await Shell(user.cluster.client.endpoints).run("coord task list --roots")
        header, *lines = table.splitlines()
        waits = {one.split()[0]: one.split("  ")[-1] for one in lines}
        assert header.endswith("WAITS FOR")
        assert {one: waits[one].strip("- ") for one in rows} == {
            one: "" if one == ids["dead"] else row[3] for one, row in rows.items()
        }

        link = (await user.get("runs")).link("Show all tasks")
        requests.clear()
        everything = await user.get(link)
        assert 0 < len(requests) < 4
        assert len(everything.all("tbody tr")) == len(await user.cluster.client.tasks.list())
        children = await rows_of(user, type="code")
        assert {one[1].partition("/")[0] for one in children.values()} == {"code branch: fix"}
        assert not await rows_of(user, type="code", show="roots")

        (merge,) = [one for one in (await user.get("approvals")).texts("td.wrap") if "VAT" in one]
        assert merge == f"repo: acme/shop, title: {GOALS['approval']}, diff: changes to .env…"
        waiting = await user.get("task", id=ids["reply"])
        assert "scan-finished" in waiting.texts(".chain .root")[0]
        assert "give_back pending cleanup" in waiting.texts(".tree .name")


async def test_a_run_keeps_its_arguments_and_links_in_the_history():
    async with dashboard() as user:
        ids = await fleet_of(user)
        live = (await rows_of(user))[done := ids["done"]]
        assert "fix/403" in (await user.get("task", id=ids["child"])).texts(".tree .detail")[-1]
        await user.cluster.advance(700)
        assert done not in await rows_of(user)
        recorded = await rows_of(user, history=1)
        assert recorded.keys() == {done, ids["dead"]}
        assert recorded[done][1] == live[1]
        assert len(await rows_of(user, history=1, parent=done)) == 2
        page = await user.get("task", id=done)
        assert f"branch: fix/408, goal: {GOALS['done']}" in page.texts(".tree .detail")
        assert (await user.get(page.link("reviewer/style"))).texts("h1") == ["reviewer/style"]


@pytest.mark.parametrize("size", [1, 400, 20_000])
@pytest.mark.parametrize("steps", [0, 3])
async def test_arguments_of_any_stored_form_stay_text(size, steps):
    chat = Agent(record_inputs=True)

    async def ask(messages: list[str]) -> str:
        return "yes " * 500

    @chat.task()
    async def answer(ctx: Context, prompt: str) -> None:
        for number in range(steps):
            await ctx.step(ask, [prompt, "please " * 500] * (number + 1))

    async with dashboard() as user, chat.connect(user.cluster.client):
        for number in range(3):
            await answer.submit(f"{number}{MARKUP}\u202e" + "x" * size)
        before = (await user.get("runs")).texts(".arguments")
        assert all(f"{2 - at}{MARKUP}\\u202ex" in before[at] for at in range(3))
        user.cluster.work(chat)
        await user.cluster.advance(60)
        for query in ({"state": "completed"}, {"history": 1}):
            assert sorted((await user.get("runs", **query)).texts(".arguments")) == before[::-1]


@pytest.mark.parametrize("records", [True, False])
async def test_a_command_shows_its_line_if_inputs_are_recorded(records):
    app, lines = Agent(record_inputs=records), [f"echo '{MARKUP}'", f"echo {'a' * 300}", "true"]

    @app.task()
    async def build(ctx: Context) -> None:
        for line in lines:
            await ctx.exec(line, key="named" if line == "true" else None)
        await ctx.approve("go", 1)

    @app.task()
    async def ship(ctx: Context) -> None:
        await ctx.call(build)

    expected = [lines[0], f"{lines[1][:119]}…", "true"] * records
    async with dashboard() as user:
        user.cluster.work(app)
        run, tasks = await ship.submit(), user.cluster.client.tasks
        await user.cluster.advance(5)
        asked = await tasks.approvals()
        assert (await user.get("task", id=run.task_id)).texts(".tree .detail") == expected
        await tasks.decide(asked[0].task_id, "go", approve=True)
        await run.result()
        assert (await user.get("task", id=run.task_id)).texts(".tree .detail") == expected


async def test_a_task_without_readable_arguments_shows_its_key():
    async with dashboard() as user:
        await user.cluster.client.tasks.submit("q", b"x" * 100_000, idempotency_key=MARKUP)
        assert (await user.get("runs")).texts(".arguments") == [MARKUP]


@pytest.mark.parametrize(
    ("value", "shown"),
    [
        (b'{"a":1,"b":["x",""],"c":{"d":null}}', 'a: 1, b: [x, ""], c: {d: null}'),
        (b'{"a":"caf\\u00e9\\nau \\u00', "a: café au…"),
        (b'{"a":"\\ud800"}', "a: ?"),
        (b'"caf\xc3', "caf…"),
        (b"{}", ""),
        (b"\xff\x00\xfe", "binary data"),
        ("[urgent] pay 5,000: yes?", "[urgent] pay 5,000: yes?"),
        ('"Dune" is sold out', '"Dune" is sold out'),
        ('["+++ b/.env","@@ -0,0 +1 @@","+KEY=hunter2"]', "+++ b/.env, …"),
    ],
)
def test_short_forms(value, shown):
    assert brief(value) == shown


@pytest.mark.parametrize("seed", range(4))
async def test_skipping_children_misses_no_root(monkeypatch, seed):
    monkeypatch.setattr(roots, "_BATCH", 2)
    monkeypatch.setattr(roots, "MAX_EXAMINED", 300)
    monkeypatch.setattr(sharded, "SPLIT_AT", (4, 100)[seed % 2])
    rng, expected, parents = random.Random(seed), [], []
    flow = WorkflowBuilder("flow")
    flow.task("node", queue="nodes")
    async with dashboard() as user:
        client = user.cluster.client
        for number in range(40):
            if number % 4 == 0:
                parents.append(await parent_in(client, "parents", retention_ms=1_000))
                expected += [parents[-1][0].task_id] * (number > 0)
            at = rng.randrange(len(parents))
            specs = [TaskSpec("children")] * rng.randrange(1, 15)
            children = await client.tasks.submit_many(specs, parent=parents[at][1])
            expected += [one.task_id for one in children if at == 0]
            if rng.random() < 0.3:
                await client.workflows.start(
                    flow.build(), parent=rng.choice([None, parents[-1][1]])
                )
        await client.tasks.complete(parents[0][0])
        await user.cluster.advance(5)
        found, before = [], ""
        while before or not found:
            rows, before = await summarize_tasks(
                client, TaskFilter(), roots=True, limit=7, before=before
            )
            found += [one.task.task_id for one in rows]
        assert found[::-1] == expected


async def test_a_run_is_on_the_first_page_however_many_children_follow(monkeypatch):
    monkeypatch.setattr(roots, "MAX_EXAMINED", 300)
    async with dashboard() as user:
        claim, parent = await parent_in(user.cluster.client, "parents")
        await user.cluster.client.tasks.submit_many([TaskSpec("children")] * 1_000, parent=parent)
        assert [*await rows_of(user)] == [claim.task_id]


async def test_the_tasks_of_another_namespace_are_passed(monkeypatch):
    monkeypatch.setattr(roots, "MAX_EXAMINED", 100)
    async with dashboard() as user, Client(user.cluster.client.endpoints, namespace="b") as other:
        claim, _ = await parent_in(user.cluster.client, "parents")
        await other.tasks.submit_many([TaskSpec("parents")] * 200)
        assert [*await rows_of(user)] == [claim.task_id]


async def test_a_reader_learns_nothing_about_another_queue():
    app = Agent()

    @app.task(queue="payroll")
    async def raise_salary(ctx: Context, name: str) -> None:
        await ctx.approve("bonus", name)

    @app.task()
    async def promote(ctx: Context) -> None:
        await ctx.call(raise_salary, "maya")

    async with dashboard(["worker", "submitter"]) as user:
        user.cluster.work(app)
        run = (await promote.submit()).task_id
        await user.cluster.advance(5)
        (child,) = await user.cluster.client.tasks.list("payroll")
        for queue in ("default", "payroll"):
            await user.cluster.client.auth.put_role(f"of-{queue}", [f"read queue:{queue}"])
        await user.log_in_as("of-default")
        assert not await rows_of(user)
        assert (await rows_of(user, queue="default"))[run][3] == f"child {child.task_id}"
        assert "maya" not in (await user.get("task", id=run)).response.text
        await user.log_in_as("of-payroll", user="eve")
        assert [*await rows_of(user, queue="payroll", show="roots")] == [child.task_id]


@pytest.mark.parametrize("options", ["--limit 150", "--limit 150 --after {after} --stale"])
async def test_the_command_gets_the_waits_of_many_runs_with_few_requests(requests, options):
    async with dashboard() as user:
        client = user.cluster.client
        await client.tasks.submit_many([TaskSpec("q"), TaskSpec("q", delay_ms=900_000)] * 120)
        after = (await client.tasks.list(limit=100))[-1].task_id
        requests.clear()
        listed = await Shell(client.endpoints).run(
            f"coord task list --roots -o json {options.format(after=after)}"
        )
        assert len(requests) < 6
        tasks = json.JSONDecoder().raw_decode(listed)[0]["tasks"]
        pair = [[{"kind": kind, "name": "", "task_id": ""}] for kind in ("worker", "timer")]
        assert [one["awaited"] for one in tasks] == pair * (70 if "after" in options else 75)
