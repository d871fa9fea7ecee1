"""The restores of the deployment guides stop at whichever command fails.

That of systemd also runs here on a real node. test_compose.py and test_chart.py run the others."""

from __future__ import annotations

import sys
from pathlib import Path

import pytest

from coord.client import Client
from coord.node.provision.cluster import create
from coord.node.provision.layout import ClusterPlan, NodePlan
from tests.support.bash import last_backup, paste
from tests.support.containers import Container, stop_all
from tests.support.pages import Page, Shell
from tests.support.ports import free_port
from tests.support.waiting import eventually

COMPOSE = Page("operations/deploy.md", "Docker Compose")
SYSTEMD = Page("operations/deploy.md", "systemd")
KUBERNETES = Page("operations/kubernetes.md")
BLOCKS = {
    "compose-stop": COMPOSE.block("backup list"),
    "compose": COMPOSE.block("backup restore"),
    "systemd": SYSTEMD.block("backup restore"),
    "kubernetes-stop": KUBERNETES.block("backup list"),
    "kubernetes": KUBERNETES.block("backup restore"),
}


async def commands_run(block: str, failing: int = 0) -> int:
    count = 0

    async def program(*_: str) -> None:
        nonlocal count
        count += 1
        assert count != failing

    names = ("cd", "mv", "docker", "helm", "kubectl", "runuser", "systemctl")
    await paste(Shell([], **dict.fromkeys(names, program)), block, fails=failing > 0)
    return count


@pytest.mark.parametrize("name", BLOCKS)
async def test_nothing_runs_after_a_failure(
    name: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    (tmp_path / "data").mkdir()
    total = await commands_run(BLOCKS[name])
    assert total > 1
    for failing in range(1, total + 1):
        assert await commands_run(BLOCKS[name], failing) == failing


@pytest.mark.long
async def test_systemd_restores_a_continuous_backup(tmp_path: Path) -> None:
    plan = ClusterPlan("coord", (NodePlan("n1", "127.0.0.1", free_port(), free_port()),))
    files, http_port = create(tmp_path / "cluster", plan), free_port()
    config, backups = files.configuration_of("n1"), tmp_path / "backups"
    local = {
        "/var/lib/coord": config.parent,
        "/var/backups/coord": backups,
        "/opt/coord/bin": Path(sys.executable).parent,
    }
    variables = {"COORD_HTTP_LISTEN": f"127.0.0.1:{http_port}"}
    node = Container(tmp_path / "node.log", local, variables, "/var/lib/coord")
    config.write_text(config.read_text() + node.local(SYSTEMD.block("backup_log_interval_ms")))

    async def systemctl(verb: str, *_: str) -> None:
        if verb == "enable":
            node.start(["coord", "serve", "--config", "coord.toml"])
            await node.until_probe(http_port)
        else:
            await stop_all([node])

    async def runuser(*words: str) -> None:
        assert words[:3] == ("-u", "coord", "--")
        print(await node.run(words[3:]))

    shell = Shell([], systemctl=systemctl, runuser=runuser)
    shell.variables["destination"] = "/var/backups/coord"
    try:
        await systemctl("enable")
        await eventually(lambda: any(backups.glob("[!.]*.backup")), what="a scheduled backup")
        await systemctl("stop")
        built = await paste(shell, node.local(SYSTEMD.block("--from")))
        shell.variables["file"] = last_backup(built)
        await paste(shell, node.local(BLOCKS["systemd"]))
        async with Client(credentials=files.credentials) as client:
            assert (await client.cluster.status()).on_hold
        assert any(config.parent.glob("data.old-*/IDENTITY"))
    finally:
        await systemctl("stop")
