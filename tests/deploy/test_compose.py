"""The Compose file: Compose renders it, and its services run as local processes."""

from __future__ import annotations

import asyncio
import json
import os
import shutil
import subprocess
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from coord.localcluster.ports import port_is_free
from coord.security.proxies import proxy_for
from coord.storage.backup.destination import SUFFIX
from tests.support.bash import last_backup, paste
from tests.support.containers import DEPLOY, Container, output_of, stop_all, tool
from tests.support.pages import Page, Shell
from tests.support.ports import free_port
from tests.support.waiting import eventually

PAGE = Page("operations/deploy.md", "Docker Compose")
NODES = ("n1", "n2", "n3")
SUBMIT = PAGE.block("task submit").splitlines()[1]


def rendered(folder: Path, **variables: str) -> dict[str, Any]:
    """Return the services. Compose needs no engine for this."""
    docker = shutil.which("docker")
    version = docker and subprocess.run(
        [docker, "compose", "version"], capture_output=True, check=False
    )
    compose = (
        [docker, "compose"] if version and not version.returncode else [tool("docker-compose")]
    )
    # A copy, so that a developer's .env and node.env do not apply.
    (folder / "deploy").mkdir()
    (folder / "examples").symlink_to(DEPLOY.parent / "examples")
    file = shutil.copy(DEPLOY / "compose.yaml", folder / "deploy")
    options = ("--file", file, "--profile", "cli", "config", "--format", "json")
    environment = {name: os.environ[name] for name in ("PATH", "HOME") if name in os.environ}
    return json.loads(output_of(*compose, *options, env=environment | variables))["services"]


class Compose:
    """`docker` supports the commands of docs/operations/deploy.md."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.services = rendered(folder)
        self.running: dict[str, Container] = {}
        self.web_port, self.worker_port = free_port(), free_port()
        self._ports: list[tuple[int, int, int]] = []  # for clients, peers and probes
        while len(self._ports) < len(NODES):
            client = free_port()
            if port_is_free(client + 100):  # where `coord init` puts the peer port
                self._ports.append((client, client + 100, free_port()))

    async def docker(self, *words: str) -> None:
        match words:
            case ["compose", "up", "--detach"]:
                await self._up()
            case ["compose", "stop"]:
                assert not any(await stop_all(self.running.values()))
            case ["compose", "run", "--rm", "--no-deps", name, *command]:
                print(await self._container(name).run(command))
            case ["compose", "run", "--rm", name]:
                command = [word.replace("$$", "$") for word in self.services[name]["command"]]
                await self._container(name).run(command)
            case _:
                assert words[:4] == ("compose", "run", "--rm", "cli")
                print(await self._container("cli").run(words[4:]))

    async def _up(self) -> None:
        waiting = {name for name, one in self.services.items() if "profiles" not in one}
        while waiting:
            due = [n for n in waiting if not waiting & set(self.services[n].get("depends_on", ()))]
            for name in due:
                service, container = self.services[name], self._container(name)
                command = [word.replace("$$", "$") for word in service["command"]]
                if "restart" in service:
                    container.start(command)
                    self.running[name] = container
                else:
                    await container.run(command)
            await asyncio.gather(*(self._until_healthy(name) for name in due if name in NODES))
            waiting -= set(due)

    async def _until_healthy(self, name: str) -> None:
        await self.running[name].until_probe(self._ports[NODES.index(name)][2])
        await self.running[name].run(self.services[name]["healthcheck"]["test"][1:])

    def _container(self, name: str) -> Container:
        service = self.services[name]
        local: dict[str, str | Path] = {
            "0.0.0.0:7700": f"127.0.0.1:{self.web_port}",
            "0.0.0.0:7800": f"127.0.0.1:{self.worker_port}",
        }
        for node, (client, _, http) in zip(NODES, self._ports, strict=True):
            local[f"{node}={node}"] = f"{node}=127.0.0.1:{client}"
            local[f"{node}:7400"] = f"127.0.0.1:{client}"
            if node == name:
                local["0.0.0.0:7600"] = local["127.0.0.1:7600"] = f"127.0.0.1:{http}"
        for volume in service["volumes"]:
            if "source" in volume:  # a local process already has /tmp and HOME
                path = local[volume["target"]] = self.folder / volume["source"]
                path.mkdir(exist_ok=True)
        variables, directory = service.get("environment", {}), service.get("working_dir", "/")
        return Container(self.folder / f"{name}.log", local, variables, directory)


@pytest.fixture
async def compose(tmp_path: Path) -> AsyncIterator[Compose]:
    project = Compose(tmp_path)
    yield project
    assert not any(await stop_all(project.running.values())), "SIGTERM stops every service cleanly"


def test_volumes_are_writable_and_only_the_worker_s_token_reaches_the_worker(
    tmp_path: Path,
) -> None:
    services = rendered(tmp_path, BACKUP_DESTINATION="")
    assert services["n1"]["environment"]["COORD_BACKUP_DESTINATION"] == ""
    for name in ("worker", "web"):
        assert "config" not in [one.get("source") for one in services[name]["volumes"]]
    # A named volume belongs to root unless the image has a directory at its mount point.
    owned = (
        (DEPLOY / "Containerfile").read_text().partition("install -d")[2].splitlines()[0].split()
    )
    for service in services.values():
        assert {one["target"] for one in service["volumes"] if one["type"] == "volume"} <= {
            *owned,
            "/tmp",
        }
        assert all(one["host_ip"] == "127.0.0.1" for one in service.get("ports", ()))


@pytest.mark.slow
async def test_a_node_gets_only_its_own_files_and_renewed_certificates(
    compose: Compose, tmp_path: Path
) -> None:
    async def run(name: str) -> None:
        await compose.docker("compose", "run", "--rm", name)

    await run("init")
    (tmp_path / "config/backup.key").write_text("added by the operator")
    await run("node-files")
    copy = tmp_path / "n2-config/cluster/n2/tls/node.crt"
    first = copy.read_bytes()
    os.utime(tmp_path / "config/cluster/n2/tls/node.crt", (0, 0))
    await run("node-files")
    assert copy.read_bytes() != first
    for node in NODES:
        mounts = {one["source"]: one.get("read_only") for one in compose.services[node]["volumes"]}
        assert mounts == {node: None, "backups": None, f"{node}-config": True}
        volume = tmp_path / f"{node}-config"
        files = {str(one.relative_to(volume)) for one in volume.rglob("*") if one.is_file()}
        own = ("coord.toml", "tls/ca.crt", "tls/node.crt", "tls/node.key")
        assert files == {
            "backup.key",
            "cluster/cluster.json",
            *(f"cluster/{node}/{n}" for n in own),
        }


@pytest.mark.long
async def test_the_guide_starts_a_working_cluster(compose: Compose) -> None:
    script = PAGE.block("task submit").replace("coord doctor", "coord status")
    assert "Hello, Ada!" in await Shell([], docker=compose.docker).run(script)
    await compose.running["web"].until_probe(compose.web_port)
    await compose.running["worker"].until_probe(compose.worker_port, "/metrics")


@pytest.mark.long
async def test_the_guide_restores_a_scheduled_backup(compose: Compose, tmp_path: Path) -> None:
    name, value = PAGE.block("LOG_INTERVAL").strip().split("=")
    for node in NODES:
        compose.services[node]["environment"] |= {"COORD_BACKUP_INTERVAL_MS": "5000", name: value}
    shell = Shell([], docker=compose.docker)
    assert "ok       quorum" in await shell.run(PAGE.block("task submit"))
    cli = "docker compose run --rm cli coord"
    await shell.run(f"{cli} kv put kept before")
    known = len(backups_in(tmp_path))
    await eventually(lambda: len(backups_in(tmp_path)) >= known + 2, what="two more backups")
    stop, restore = PAGE.block("backup list"), PAGE.block("backup restore")
    listed = last_backup(await paste(shell, stop))
    destination = stop.splitlines(keepends=True)[0]  # a terminal would keep this variable
    built = last_backup(await paste(shell, destination + PAGE.block("--from")))
    await shell.run(f"{cli} backup verify {built}")
    await paste(shell, f"file={listed}\n{restore}", fails=True)
    assert all((tmp_path / node / "data/IDENTITY").exists() for node in NODES)
    shutil.rmtree(tmp_path / "n2")  # a new volume
    choice = PAGE.block("file=").replace("NAME", listed)
    assert "ON HOLD" in await paste(shell, destination + choice + restore)
    assert "before" in await shell.run(f"{cli} kv get kept")
    await shell.run(PAGE.block("cluster resume"))
    assert "Hello, Ada!" in await shell.run(SUBMIT)


def backups_in(folder: Path) -> list[str]:
    return sorted(one.name for one in (folder / "backups").glob(f"[!.]*{SUFFIX}"))


def test_logs_are_bounded_and_clients_bypass_the_proxy_of_docker(tmp_path: Path) -> None:
    services, proxy = rendered(tmp_path), {"https_proxy": "http://127.0.0.1:1"}
    assert all(one["logging"]["options"]["max-size"] for one in services.values())
    assert proxy_for("n1:7400", proxy)
    for name in "worker", "worker-credentials", "web", "cli":
        variables = proxy | services[name]["environment"]
        assert not any(proxy_for(f"{node}:7400", variables) for node in NODES)


def test_each_worker_has_its_own_disk_for_workspaces_and_caches(tmp_path: Path) -> None:
    worker = rendered(tmp_path, WORKER_OPTIONS="--pin-releases")["worker"]
    home = (DEPLOY / "Containerfile").read_text().partition("--home-dir")[2].split()[0]
    assert {one["target"] for one in worker["volumes"] if "source" not in one} == {"/tmp", home}
    assert not worker.get("tmpfs"), "Docker mounts it with noexec"
    assert worker["command"][-1] == "--pin-releases"
