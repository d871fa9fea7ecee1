"""Declarations of task types: deploys, permissions, warnings and listings."""

import asyncio
import json
from functools import partial
from typing import Annotated

import pytest
from pydantic import StringConstraints
from structlog.testing import capture_logs

from agentnode import Agent, Concurrency, Rate, Retry, key
from coord.client import Client, PermissionDeniedError, TaskSpec
from coord.client.tasks.task_types import declare_types
from coord.node.rpc.services.tasks.payloads import PayloadReader
from coord.pb.task_type_pb2 import DeclareTaskTypesRequest
from coord.workflow.files import read_text
from tests.support.dashboard import dashboard
from tests.support.deployments import check_state, checked_cluster
from tests.support.pages import Shell


@pytest.fixture
async def cluster():
    async with checked_cluster() as running:
        yield running


async def deploy(cluster, priority, version="", names=("job",), **options):
    agent = Agent(queue="q", version=version)
    for name in names:

        @agent.task(name=name, priority=priority, **options)
        async def job(user: Annotated[str, StringConstraints(to_lower=True)] = "") -> int:
            """Do <b>it</b>."""
            return priority

    workers = cluster.work(agent)
    await cluster.settle()
    return workers


async def submitted(cluster, **options):
    task = await cluster.client.tasks.submit("q", b"", **{"type": "job", **options})
    return (await cluster.client.tasks.get(task.task_id)).spec


async def listed(cluster):
    found = await cluster.client.queues.task_types()
    return [(one.name, one.version, one.workers, one.current) for one in found]


def warnings(logs):
    return [one for one in logs if one["log_level"] == "warning"]


async def test_the_commands_and_suggestions(cluster, capsys):
    agent, shell = Agent(queue="bank"), Shell(cluster.client.endpoints)

    @agent.task(concurrency=Concurrency(key("account")), retry=Retry(1))
    async def transfer(account: str, cents: int) -> str:
        """Send money from an account."""
        return f"sent {cents} from {account}"

    cluster.work(agent)
    await cluster.settle()
    assert 'concurrency_key=key("account")' in await shell.run("coord task types")
    assert "cents" in await shell.run("coord task types transfer")
    payload = json.dumps({"account": "ann", "cents": 5})
    submit = f"coord task submit -q bank --type transfer --payload '{payload}' --wait"
    assert "sent 5 from ann" in await shell.run(submit)
    assert "warning" not in capsys.readouterr().err
    (found,) = json.loads(await shell.run("coord task types -o json"))["types"]
    assert found["description"] == "Send money from an account."
    assert found["options"] == {"max_attempts": 1, "concurrency_limit": 1}
    assert found["payload_schema"]["properties"]["cents"] == {"type": "integer"}
    assert found["result_schema"] == {"type": "string"}
    await shell.run("coord task submit -q bank --type tranfser")
    assert "did you mean 'transfer'?" in capsys.readouterr().err
    await shell.run("coord task submit -q bnak --type transfer")
    assert "did you mean queue 'bank'?" in capsys.readouterr().err


async def test_the_dashboard_shows_descriptions_as_text():
    async with dashboard() as d:
        await deploy(d.cluster, 7)
        (row,) = (await d.get("task-types", search="job")).all("tr")[1:]
        assert "Do <b>it</b>." in row.text
        assert "priority=7" in row.text


async def test_a_rolling_deploy_that_is_aborted_and_then_scaled_to_zero(cluster):
    old = await deploy(cluster, 1)
    new = await deploy(cluster, 2)
    assert (await submitted(cluster)).priority == 2
    check_state(cluster)
    await new.stop()
    assert (await submitted(cluster)).priority == 1
    await old.stop()
    await cluster.advance(days=30)
    assert (await submitted(cluster, type="")).priority == 1
    assert await listed(cluster) == [("job", "", 0, True)]
    await cluster.client.queues.delete("q", force=True)
    assert await listed(cluster) == []


async def test_each_task_has_the_options_of_the_version_that_runs_it(cluster):
    client = cluster.client
    await deploy(cluster, 1, "1")
    await deploy(cluster, 2, "2")
    for share in 0, 30, 100, 0:
        await client.deployments.set("2", share)
        batch = (await client.tasks.submit("elsewhere", b"")).task_id
        specs = [TaskSpec("q", type="job", idempotency_key=f"{batch}/{n // 2}") for n in range(20)]
        tasks = await client.tasks.submit_many(specs)
        await cluster.settle()
        done = [await client.tasks.get(one.task_id) for one in tasks[::2]]
        assert [one.spec.priority for one in done] == [int(one.result) for one in done]
        assert [one.result for one in done].count(b"2") == share // 10
    assert await listed(cluster) == [("job", "1", 1, True), ("job", "2", 1, False)]
    assert (await submitted(cluster, requires=["coord/version=2"])).priority == 2


async def test_without_shares_the_newest_version_with_workers_decides(cluster):
    await deploy(cluster, 1, "1")
    new = await deploy(cluster, 2, "2")
    await deploy(cluster, 1, "1")
    assert (await submitted(cluster)).priority == 2
    await new.stop()
    assert (await submitted(cluster)).priority == 1


async def test_a_repeated_submit_survives_changed_declarations(cluster):
    submit = partial(cluster.client.tasks.submit, "q", b"1.5", type="job", delay_ms=60_000)
    await submit(idempotency_key="early")
    with capture_logs() as logs:
        await deploy(cluster, 1)
    assert not warnings(logs)
    await submit(idempotency_key="late")
    await deploy(cluster, 2, fairness=key("user"))
    for name in "early", "late":
        assert (await submit(idempotency_key=name)).existed


async def test_a_worker_warns_about_what_it_cannot_declare(cluster):
    with capture_logs() as logs:
        await deploy(cluster, 3, affinity=lambda user: user, fairness=key("user"))
    assert {one["option"] for one in warnings(logs)} == {"affinity_key", "fairness_key"}
    spec = await submitted(cluster, fairness_key="ann")
    assert (spec.priority, spec.affinity_key) == (3, "")


async def test_options_survive_an_invalid_neighbor_and_apply_in_each_queue_of_a_worker(cluster):
    agent = Agent(queue="q")
    agent.task(name="bad", max_attempts=10**6)(lambda: None)
    agent.task(name="job", priority=5, queue="home")(lambda: None)
    with capture_logs() as logs:
        cluster.work(agent)
        await cluster.settle()
    assert {one["type"] for one in warnings(logs)} == {"bad"}
    assert (await submitted(cluster)).priority == 5
    assert [one.queue for one in await cluster.client.queues.task_types()] == ["home"]


async def test_a_deploy_changes_a_rate_but_a_restart_or_a_canary_does_not(cluster):
    limits = cluster.client.limits
    await deploy(cluster, 1, rate=Rate(1))
    await deploy(cluster, 1, "1", rate=Rate(20))
    assert (await limits.get("q/job")).rate.count == 20
    with capture_logs() as logs:
        await deploy(cluster, 1, "1", rate=Rate(20))
    assert not warnings(logs)
    await limits.set("q/job", rate=Rate(3))
    await deploy(cluster, 1, "1", rate=Rate(20))
    await cluster.client.deployments.set("1")
    await deploy(cluster, 1, "2", rate=Rate(4))
    assert (await limits.get("q/job")).rate.count == 3
    await limits.set("q/job", rate=Rate(20))
    for version, count in ("2", 4), ("1", 20):
        await cluster.client.deployments.set(version)
        assert (await limits.get("q/job")).rate.count == count


async def test_a_removed_type_expires_but_another_application_stays(cluster, monkeypatch):
    monkeypatch.setattr("coord.client.paging.PAGE_ROWS", 2)
    for names in ["other"], ["job", "old"], ["job"]:
        await (await deploy(cluster, 1, names=names)).stop()
    assert [one[0] for one in await listed(cluster)] == ["job", "old", "other"]
    await cluster.advance(days=8)
    await deploy(cluster, 2)
    assert [one[0] for one in await listed(cluster)] == ["job", "other"]


async def test_a_worker_declares_again_in_a_new_session(cluster):
    await deploy(cluster, 1)
    (worker,) = await cluster.client.workers.list()
    await cluster.client.sessions.close(worker.session_id)
    await cluster.advance(30)
    assert await listed(cluster) == [("job", "", 1, True)]


async def test_a_declaration_widens_no_rights():
    async with checked_cluster(roles=["worker"]) as cluster:
        auth = cluster.client.auth
        await cluster.client.limits.set("money", slots=1)
        await deploy(cluster, 1, limits={"money": 1})
        await auth.put_role("own", ["submit queue,workflow", "work queue:own", "use limit:own"])
        await auth.put_user("ann", ["own"])
        async with Client(token=(await auth.create_token("ann")).text) as ann:

            async def declare(queue, limit):
                types = [{"name": "t", "rate_limit": limit}]
                request = DeclareTaskTypesRequest(queue=queue, fingerprint=limit, types=types)
                return await declare_types(ann._core, request)

            assert (await declare("own", "own")).declared
            flow = read_text("name: f\nnodes: {a: {queue: q, type: job}}")
            submit = ann.tasks.submit("q", b"", type="job")
            for call in submit, ann.workflows.put(flow), declare("own", "money"):
                with pytest.raises(PermissionDeniedError, match="limit"):
                    await call
            with pytest.raises(PermissionDeniedError, match="queue"):
                await declare("q", "own")
            batch = [ann.tasks.submit("q", b"", type=one) for one in ("job", "undeclared")]
            outcomes = await asyncio.gather(*batch, return_exceptions=True)
            assert [isinstance(one, Exception) for one in outcomes] == [True, False]


@pytest.mark.parametrize("deploys", [1, 3])
async def test_a_large_submit_survives_deploys_while_it_is_read(cluster, monkeypatch, deploys):
    complete, labels = PayloadReader.complete, [f"user{at}" for at in range(deploys + 1)]

    async def redeploy():
        agent = Agent(queue="q")

        @agent.task(labels={labels.pop(): key("user")})
        async def job(user: str, text: str) -> None: ...

        cluster.work(agent)
        await asyncio.sleep(0.5)

    async def overtaken(*args):
        await complete(*args)
        if labels:
            await redeploy()

    await redeploy()
    monkeypatch.setattr(PayloadReader, "complete", overtaken)
    await cluster.client.tasks.submit("q", json.dumps(["ann", "x" * 20_000]).encode(), type="job")
    assert [one.labels for one in await cluster.client.tasks.list("q")] == [{"user0": "ann"}]


async def test_the_cli_warns_that_zero_does_not_turn_an_option_off(cluster, capsys):
    await deploy(cluster, 5, cache_ms=1_000)
    shell, submit = Shell(cluster.client.endpoints), "coord task submit -q q --type job"
    await shell.run(f"{submit} --cache-ms 0 --weight 0")
    assert "declares cache_ms=1000, which" in capsys.readouterr().err
    await shell.run(f"{submit} --cache-ms 0 --payload-form none")
    assert "warning" not in capsys.readouterr().err
