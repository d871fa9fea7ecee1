"""A real Prometheus scrapes a real cluster: the dashboard has data, and incidents fire alerts."""

from __future__ import annotations

import asyncio
import json
import math
import re
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import httpx
import pytest
from ruamel.yaml import YAML

from agentnode import Agent, Node
from coord.client import Budget, Client
from coord.localcluster import LocalCluster
from coord.localcluster.ports import port_is_free
from scripts.lib import gen_grafana
from tests.support.containers import DEPLOY, tool
from tests.support.pages import Page
from tests.support.ports import free_port

pytestmark = [pytest.mark.long, pytest.mark.timeout(900)]

GUIDE = Page("operations/monitoring.md")
FIRING = 'ALERTS{alertstate="firing", alertname="%s"}'


@contextmanager
def prometheus(folder: Path, cluster: LocalCluster) -> Iterator[str]:
    """Run the guide's configuration and the shipped rules, with seconds in place of minutes."""
    config = YAML(typ="safe").load(GUIDE.block("rule_files").replace("15s", "2s"))
    del config["scrape_configs"][1:]  # no worker runs
    targets = [url.split("/")[2] for url in cluster.metrics_urls.values()]
    config["scrape_configs"][0]["static_configs"] = [{"targets": targets}]
    (folder / "prometheus.yml").write_text(json.dumps(config))
    rules = (DEPLOY / "prometheus/alerts.yml").read_text()
    (folder / "alerts.yml").write_text(re.sub(r"for: (\d+)m", r"for: \1s", rules))
    address = f"127.0.0.1:{free_port()}"
    command = [tool("prometheus"), f"--web.listen-address={address}", "--log.level=warn"]
    command += ["--config.file=prometheus.yml", "--storage.tsdb.path=data"]
    with subprocess.Popen(command, cwd=folder) as process:
        try:
            yield f"http://{address}"
        finally:
            process.kill()


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[LocalCluster]:
    tool("prometheus")
    base = free_port()
    while not all(port_is_free(base + offset + i) for offset in (0, 100) for i in range(3)):
        base = free_port()
    settings = {
        "metrics_names": "*",
        "backup_destination": str(tmp_path / "backups"),
        "election_timeout_ms": 2_000,
    }
    local = LocalCluster(tmp_path / "c", 3, base, settings=settings, secure=True, metrics=True)
    try:
        local.up(180_000)
        yield local
    finally:
        local.down(0)


async def values(http: httpx.AsyncClient, query: str) -> list[float]:
    with suppress(httpx.ConnectError):  # Prometheus is starting
        response = await http.get("/api/v1/query", params={"query": query})
        if response.status_code != 503:
            assert response.status_code == 200, f"{query}: {response.text}"
            found = [float(one["value"][1]) for one in response.json()["data"]["result"]]
            return [value for value in found if not math.isnan(value)]
    return []


async def until_data(http: httpx.AsyncClient, *queries: str) -> None:
    deadline, missing = asyncio.get_running_loop().time() + 180, list(queries)
    while missing := [query for query in missing if not await values(http, query)]:
        assert asyncio.get_running_loop().time() < deadline, f"no data for {missing}"
        await asyncio.sleep(1)


def shown_queries() -> list[str]:
    """Return the queries of the dashboard and of the guides."""
    panels = json.loads(gen_grafana.PATH.read_text())["panels"]
    queries = [target["expr"] for one in panels for target in one.get("targets", ())]
    queries += GUIDE.blocks("promql")[0].split("\n\n")
    scaling = YAML(typ="safe").load(Page("operations/autoscaling.md").block("type: prometheus"))
    queries.append(scaling["triggers"][0]["metadata"]["query"])
    return [one.replace("$job", "coord").replace("$__rate_interval", "5m") for one in queries]


async def start_some_work(client: Client, monkeypatch: pytest.MonkeyPatch, file: Path) -> None:
    agent = Agent(queue="steps")

    @agent.task()
    async def step() -> None: ...

    @agent.workflow()
    def flow() -> Node[None]:
        return step.node()

    monkeypatch.setenv("COORD_CREDENTIALS", str(file))
    async with agent.connect(",".join(client.endpoints)):
        await flow.start()
    await client.limits.set("tokens", budget=Budget(1_000))
    await client.tasks.submit("reports")
    await client.topics.subscribe("orders", "billing")
    await client.topics.publish("orders", b"1")


async def test_panels_have_data_and_incidents_fire_their_alerts(
    cluster: LocalCluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    file = cluster.credentials_file
    assert file is not None
    with prometheus(tmp_path, cluster) as url:
        async with httpx.AsyncClient(base_url=url, trust_env=False, timeout=60) as http:
            async with Client(cluster.endpoints, credentials=file) as client:
                await start_some_work(client, monkeypatch, file)
                backlog = FIRING % "CoordBacklogWithoutWorkers"
                await until_data(http, backlog.replace("}", ', queue="reports"}'))
                assert await values(http, FIRING % "CoordNoLeader") == []

                claims = await client.tasks.claim(["reports", "steps"], max_tasks=2)
                await client.tasks.complete_many([(claim, b"null") for claim in claims])
                await client.tasks.submit("later", delay_ms=3_600_000)
                await until_data(http, f"absent({backlog})", *shown_queries())

            # The leader survives, so it has to notice the loss of its quorum.
            leader = cluster.wait_for_leader()
            for node_id in set(cluster.node_ids) - {leader}:
                cluster.kill(node_id)
            names = ("CoordNoLeader", "CoordMemberDown", "CoordScrapeFailing")
            await until_data(http, *(FIRING % name for name in names), "absent(coord_tasks)")
            cluster.kill(leader)
            await until_data(http, FIRING % "CoordClusterUnreachable")
