"""`coord erase` on an in-memory cluster. `tests/e2e/test_erase_files.py` searches real files."""

from __future__ import annotations

import io
import json
import re
import sys
from collections.abc import AsyncIterator
from typing import Any

import pytest

from agentnode import Agent
from coord.cli.exits import CommandError
from coord.client import Client, LimitBudget, Parent, TaskSpec, TaskState
from coord.client.erasure import eraser
from coord.core.boards.history import BoardsWithHistory
from coord.core.boards.store import BoardStore
from coord.core.erasure import kinds
from coord.core.snapshot import StateView
from coord.node.rpc.services.history import erasure as service
from coord.testing import LocalCluster
from tests.support import people
from tests.support.deployments import checked_cluster
from tests.support.history import finish, ids
from tests.support.pages import Page, Shell

ANN, BOB = {"user": "annika"}, {"user": "bobby"}


@pytest.fixture
async def cluster(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[LocalCluster]:
    monkeypatch.setattr(eraser, "_BATCH", 2)
    monkeypatch.setattr(kinds, "_PAGE_ROWS", 3)
    monkeypatch.setattr(service, "_PAGE_RUNS", 3)
    async with checked_cluster() as running:
        yield running


async def erase(cluster: LocalCluster, options: str = "--label user=annika") -> Any:
    shell = Shell(cluster.client.endpoints)
    return json.loads(await shell.run(f"coord erase {options} --yes --wait -o json"))


def rows_with(cluster: LocalCluster, text: str) -> list[Any]:
    view, rows = StateView(cluster._server.state_machine.state), []
    while (some := view.next_rows(1_000)) is not None:
        rows += some
    return [row for row in rows if text in repr(row).lower()]


async def family(client: Client, *labels: dict[str, str], **options: Any) -> list[str]:
    """Submit a chain of tasks, and complete all but the last."""
    made = [(await client.tasks.submit("chain", b"x", labels=labels[0], **options)).task_id]
    for own in labels[1:]:
        (task,) = await client.tasks.claim(["chain"])
        spec, parent = (
            TaskSpec("chain", b"x", labels=own, **options),
            Parent(task.task_id, task.fencing_token),
        )
        made.append((await client.tasks.submit_many([spec], parent=parent))[0].task_id)
        await client.tasks.complete(task)
    return made


@pytest.mark.slow
@pytest.mark.parametrize("minutes", [0, 11])
async def test_one_person_leaves_and_another_stays(cluster: LocalCluster, minutes: int) -> None:
    client = cluster.client
    async with cluster.work(people.agent):
        await people.spread(client, "bobby")
        runs, refs = await ids(client), cluster._server.state_machine.state.ctx.refs
        size = refs.size
        await people.spread(client, "annika")
    await cluster.advance(minutes=minutes, seconds=1)
    hers, his = rows_with(cluster, "annika"), rows_with(cluster, "bobby")
    planned = await erase(cluster, people.selection("annika") + " --dry-run")
    assert rows_with(cluster, "annika") == hers != []
    assert ("idempotency_keys" in planned["counts"]) == bool(minutes)

    assert (await erase(cluster, people.selection("annika")))["counts"] == planned["counts"]
    assert rows_with(cluster, "annika") == []
    assert rows_with(cluster, "bobby") == [row for row in his if row[0] != "kv_history"]
    assert await ids(client) == runs
    assert refs.size <= size
    assert (await erase(cluster, people.selection("annika")))["counts"] == {}
    cluster.work(people.agent)
    assert (await client.mailboxes.request("chat/annika", "!")).json() == "!"
    assert (await client.mailboxes.request("chat/bobby", "!")).json() == "bobby/state!"


async def test_links_lead_through_purged_runs(cluster: LocalCluster) -> None:
    await family(cluster.client, ANN, {"user": "system"}, {}, retention_ms=1)
    await cluster.advance(seconds=1)
    assert (await erase(cluster))["counts"] == {"tasks": 3}
    assert rows_with(cluster, "system") == await ids(cluster.client) == []


async def test_an_interrupted_erasure_can_be_repeated(
    cluster: LocalCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    await cluster.client.history.configure(enabled=False)
    await family(cluster.client, ANN, {"user": "system"}, {}, {}, {})
    write = eraser.Eraser._write

    async def write_and_fail(self: Any, step: str, *more: Any) -> Any:
        reply = await write(self, step, *more)
        if step == "remove":
            raise eraser.IncompleteError("cut")
        return reply

    with monkeypatch.context() as patch:
        patch.setattr(eraser.Eraser, "_write", write_and_fail)
        with pytest.raises(CommandError, match="run the command again"):
            await erase(cluster)
    assert (await erase(cluster))["counts"] == {"tasks": 3}
    assert rows_with(cluster, "system") == []


async def test_a_node_erases_runs_that_the_search_missed(
    cluster: LocalCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    client = cluster.client
    await client.tasks.cancel((await family(client, ANN, {"user": "x"}, {}, retention_ms=1))[-1])
    kept = await finish(client, labels=BOB)
    await cluster.advance(seconds=1)
    monkeypatch.setattr(service, "_history_page", lambda *_: ({}, ""))
    assert (await erase(cluster))["counts"] == {}
    assert await ids(client) == [kept]


async def test_a_reused_workflow_id_links_nothing(cluster: LocalCluster) -> None:
    client = cluster.client
    cluster.work(people.agent)
    for who in BOB, ANN, BOB:
        await client.workflows.start(
            people.outer, "x", workflow_id="w", attributes=who, retention_ms=1
        )
        await cluster.advance(seconds=5)
    before = await ids(client)
    assert (await erase(cluster))["counts"] == {"workflows": 2, "tasks": 2}
    assert await ids(client) == before[:4] + before[8:]


async def test_without_a_history_unknown_records_are_reported(cluster: LocalCluster) -> None:
    await cluster.client.history.configure(enabled=False)
    await finish(cluster.client, labels=ANN, cache_ms=1 << 30, idempotency_key="k")
    await cluster.advance(minutes=11)
    report = await erase(cluster)
    assert report["counts"] == {"cached_results": 1}
    assert any(line.startswith("1 idempotency key ") for line in report["not_reached"])


async def test_a_key_past_its_first_hour_is_erased(cluster: LocalCluster) -> None:
    await finish(cluster.client, labels=ANN, idempotency_key="k")
    await cluster.advance(hours=2)
    assert (await erase(cluster))["counts"]["idempotency_keys"] == 1
    assert not cluster._server.backend.state.task_tables.extensions.pools


async def test_a_running_parent_of_others_is_not_broken(cluster: LocalCluster) -> None:
    tasks = cluster.client.tasks
    await tasks.submit("batch", b"")
    (batch,) = await tasks.claim(["batch"])
    specs = [TaskSpec("q", b"", labels=who) for who in (ANN, BOB)]
    hers, his = await tasks.submit_many(specs, parent=Parent(batch.task_id, batch.fencing_token))
    with pytest.raises(CommandError, match=f"running parents .*{batch.task_id}"):
        await erase(cluster)
    assert (await tasks.get(hers.task_id)).state is TaskState.READY
    await tasks.complete(batch)
    report = await erase(cluster)
    assert (report["counts"], report["other_parents"]) == ({"tasks": 1}, [batch.task_id])
    assert (await tasks.get(his.task_id)).state is TaskState.READY
    assert (await erase(cluster, f"--run {batch.task_id}"))["counts"] == {"tasks": 2}


@pytest.mark.slow
@pytest.mark.parametrize("has_worker", [True, False])
async def test_cleanup_gets_its_grace(
    cluster: LocalCluster, capsys: pytest.CaptureFixture[str], has_worker: bool
) -> None:
    agent, undone = Agent(), []

    @agent.task()
    async def pay(text: str) -> str:
        return text

    @agent.task()
    async def refund(text: str) -> None:
        undone.append(text)

    @agent.workflow()
    def order(text: str):
        return people.note.node(pay.node(text).compensate(refund))

    async with cluster.work(agent):
        await cluster.client.workflows.start(order, "annika", attributes=ANN)
        await cluster.advance(seconds=1)
    if has_worker:
        cluster.work(agent)
    await erase(cluster)
    assert undone == ["annika"] * has_worker
    assert ("within --grace" in capsys.readouterr().err) != has_worker
    assert rows_with(cluster, "annika") == await ids(cluster.client) == []


async def test_a_tenant(cluster: LocalCluster) -> None:
    kept = await finish(cluster.client, labels=BOB)
    await cluster.client.kv.put("acme2/k", "v")
    async with Client(cluster.client.endpoints, namespace="acme") as client:
        await finish(client, "q", b"secret", cache_ms=60_000, labels=BOB)
        await client.workflows.start(people.outer, "secret")
        await client.mailboxes.send("secret", "x")
        await client.boards.named("secret").set("k", 1)
        await client.blobs.put("secret", b"x")
        await client.kv.put("acme/secret", "v")
        await client.limits.set("secret", slots=1)
        await client.schedules.put("secret", "@yearly", task=TaskSpec("q", b""))
        await erase(cluster, "--namespace acme --all")
        assert await ids(client) == []
    assert {row[0] for row in rows_with(cluster, "'acme'")} == {"history_erasures"}
    assert rows_with(cluster, "secret") == []
    assert await ids(cluster.client) == [kept]
    assert await cluster.client.kv.get("acme2/k")


@pytest.mark.parametrize(
    ("options", "error"),
    [
        ("", "specify what"),
        ("--all", "on the command line"),
        ("--all --namespace acme --label a=b", "no other selection"),
        ("--label user=", "is empty"),
        ("--prefix ''", "--prefix must not be empty"),
        ("--label user=a --label user=annika", "twice"),
        ("--thread 7", "langgraph:THREAD"),
        ("--label user=annika", "not confirmed"),
    ],
)
async def test_safeguards(
    cluster: LocalCluster, monkeypatch: pytest.MonkeyPatch, options: str, error: str
) -> None:
    kept = await finish(cluster.client, labels=ANN)
    monkeypatch.setenv("COORD_NAMESPACE", "acme" if "--all" in options else "")
    monkeypatch.setattr(sys, "stdin", io.TextIOWrapper(io.BytesIO(b"n\n")))
    with pytest.raises((CommandError, ValueError), match=error):
        await Shell(cluster.client.endpoints).run(f"coord erase {options}")
    assert await ids(cluster.client) == [kept]


async def test_the_audit_log_has_a_hash_of_the_name() -> None:
    async with checked_cluster(roles=["worker"]) as cluster:
        await finish(cluster.client, labels=ANN)
        await eraser.Eraser(cluster.client._core, eraser.Selection(ANN)).erase(0)
        assert len(rows_with(cluster, "remove 1 runs user=sha256:")) == 1
        assert "wipe user=sha256:" in repr(await cluster.client.auth.audit())
        assert rows_with(cluster, "annika") == []


async def test_the_guide(cluster: LocalCluster) -> None:
    await finish(cluster.client, labels={"user": "ann"})
    shell, page = Shell(cluster.client.endpoints), Page("operations/erasure.md")
    printed = await shell.run(
        page.block("--dry-run") + page.block("--thread") + page.block("--all")
    )
    assert "would erase 1 task\n" in printed
    assert "erased 1 task\n" in printed


async def test_purged_forks_of_an_unlabelled_workflow(cluster: LocalCluster) -> None:
    flows = cluster.client.workflows
    cluster.work(people.agent)
    await flows.start(people.inner, "annika", workflow_id="w", retention_ms=5_000)
    for source, fork in ("w", "f"), ("f", "g"):
        await flows.wait(source)
        await flows.fork(source, "note", new_id=fork)
    await cluster.advance(minutes=1)
    assert (await erase(cluster, "--run w"))["counts"]["workflows"] == 3
    assert await ids(cluster.client) == []


async def test_a_repeat_spares_other_workflows_with_the_same_id(cluster: LocalCluster) -> None:
    cluster.work(people.agent)
    for _ in range(2):
        await cluster.client.workflows.start(people.inner, "x", workflow_id="w", retention_ms=1)
        await cluster.advance(seconds=5)
    before = await ids(cluster.client)
    with pytest.raises(CommandError, match="2 runs have the ID 'w'") as refused:
        await erase(cluster, "--run w")
    assert await ids(cluster.client) == before
    _, newest = re.findall(r"w@\d+", str(refused.value))
    for count in 1, None:
        assert (await erase(cluster, f"--run {newest}"))["counts"].get("workflows") == count
        assert await ids(cluster.client) == before[:2]


async def test_an_id_that_is_reused_during_the_erasure_is_spared(
    cluster: LocalCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    flows, proceed = cluster.client.workflows, eraser.Eraser.erase
    cluster.work(people.agent)
    await flows.start(people.inner, "annika", workflow_id="w", retention_ms=1)
    await cluster.advance(seconds=5)

    async def after_reuse(self: eraser.Eraser, cleanup_s: float) -> int:
        await flows.start(people.inner, "bobby", workflow_id="w")
        return await proceed(self, cleanup_s)

    monkeypatch.setattr(eraser.Eraser, "erase", after_reuse)
    assert (await erase(cluster, "--run w"))["counts"]["workflows"] == 1
    await flows.wait("w")
    assert rows_with(cluster, "bobby")


async def test_a_label_that_resembles_a_fork_links_nothing(cluster: LocalCluster) -> None:
    hers = await finish(cluster.client, labels=ANN)
    kept = await finish(cluster.client, labels={"forked_from": f"v{hers[1:]}"})
    await erase(cluster)
    assert await ids(cluster.client) == [kept]


async def test_the_wipe_waits_for_the_history_of_boards(
    cluster: LocalCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster.work(people.agent)
    await cluster.client.workflows.start(people.inner, "annika", workflow_id="w", attributes=ANN)
    await cluster.client.workflows.wait("w")
    monkeypatch.setattr(eraser, "_PATIENCE_S", 2)
    monkeypatch.setattr(BoardsWithHistory, "collect", BoardStore.collect)
    with pytest.raises(CommandError, match="purging the removed records"):
        await erase(cluster)


@pytest.mark.parametrize("selection", [eraser.Selection(ANN), eraser.Selection(everything=True)])
async def test_what_workers_have_declared(
    cluster: LocalCluster, selection: eraser.Selection
) -> None:
    agent = Agent(queue="unused", version="v1")

    @agent.schedule("@yearly", args=["secret"], name="remind")
    @agent.task(labels=ANN)
    async def remind(text: str) -> None:
        pass

    async with cluster.work(agent):
        await cluster.advance(seconds=1)
    assert "version_declarations" in {row[0] for row in rows_with(cluster, "secret")}
    await eraser.Eraser(cluster.client._core, selection).erase(0)
    assert rows_with(cluster, "secret") == []
    tables = {row[0] for row in rows_with(cluster, "remind")}
    assert ("type_catalogs" in tables) != selection.everything


async def test_erasing_a_person_does_not_refill_their_budget(cluster: LocalCluster) -> None:
    client = cluster.client
    await client.limits.set("model", budget=LimitBudget(100), by="user")
    await client.tasks.submit("q", b"", labels=ANN, limits={"model": 1})
    (task,) = await client.tasks.claim(["q"])
    await client.tasks.complete(task, charges={"model": 100})
    await erase(cluster)
    await client.tasks.submit("q", b"", labels=ANN, limits={"model": 1})
    assert await client.tasks.claim(["q"]) == []
