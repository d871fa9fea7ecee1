"""Quick checks of the Compose file, without an engine. test_under_podman.py runs it."""

from __future__ import annotations

import asyncio
import json
import os
import shutil
import subprocess
from pathlib import Path
from typing import Any

import pytest

from coord.security.proxies import proxy_for
from tests.support.containers import DEPLOY, Container, output_of, tool
from tests.support.ports import free_port

NODES = ("n1", "n2", "n3")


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
def test_a_node_gets_only_its_own_files_and_renewed_certificates(tmp_path: Path) -> None:
    services = rendered(tmp_path)

    def run(name: str) -> None:
        volumes = {one["target"]: tmp_path / one["source"] for one in services[name]["volumes"]}
        for path in volumes.values():
            path.mkdir(exist_ok=True)
        command = [word.replace("$$", "$") for word in services[name]["command"]]
        Container(tmp_path / "log", volumes).run_blocking(command)

    run("init")
    assert (tmp_path / "n1/data/BOOTSTRAP").exists()
    shutil.rmtree(tmp_path / "n1")
    key = (tmp_path / "config/cluster/release.key").read_bytes()
    run("init")
    assert (tmp_path / "config/cluster/release.key").read_bytes() == key
    assert not list(tmp_path.rglob("BOOTSTRAP")), "a lost volume got the permission again"
    (tmp_path / "config/backup.key").write_text("added by the operator")
    run("node-files")
    copy = tmp_path / "n2-config/cluster/n2/tls/node.crt"
    first = copy.read_bytes()
    os.utime(tmp_path / "config/cluster/n2/tls/node.crt", (0, 0))
    run("node-files")
    assert copy.read_bytes() != first
    for node in NODES:
        mounts = {one["source"]: one.get("read_only") for one in services[node]["volumes"]}
        assert mounts == {node: None, "backups": None, f"{node}-config": True}
        volume = tmp_path / f"{node}-config"
        files = {str(one.relative_to(volume)) for one in volume.rglob("*") if one.is_file()}
        own = ("coord.toml", "tls/ca.crt", "tls/node.crt", "tls/node.key")
        assert files == {
            "backup.key",
            "cluster/cluster.json",
            *(f"cluster/{node}/{n}" for n in own),
        }


def test_every_service_gets_time_to_stop(tmp_path: Path) -> None:
    assert all("stop_grace_period" in one for one in rendered(tmp_path).values())


def test_no_service_demands_limits_that_the_host_may_not_allow(tmp_path: Path) -> None:
    """A node raises its own limit of open files as far as it can."""
    assert not [name for name, one in rendered(tmp_path).items() if "ulimits" in one]


@pytest.mark.slow
async def test_the_health_check_is_a_shell_command_that_reports_readiness(tmp_path: Path) -> None:
    form, command = rendered(tmp_path)["n1"]["healthcheck"]["test"]
    assert form == "CMD-SHELL"
    statuses = [503, 200]

    async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        is_probe = (await reader.readuntil(b"\r\n\r\n")).startswith(b"GET /readyz ")
        writer.write(b"HTTP/1.0 %d\r\n\r\n" % (statuses.pop(0) if is_probe else 404))
        writer.close()

    async with await asyncio.start_server(answer, "127.0.0.1", port := free_port()):
        node = Container(tmp_path / "log", {"127.0.0.1:7600": f"127.0.0.1:{port}"})
        with pytest.raises(AssertionError, match="exited with 1"):
            await asyncio.to_thread(node.run_blocking, ["sh", "-c", command])
        await asyncio.to_thread(node.run_blocking, ["sh", "-c", command])


def test_logs_are_bounded_and_clients_bypass_the_proxy_of_docker(tmp_path: Path) -> None:
    services, proxy = rendered(tmp_path), {"https_proxy": "http://127.0.0.1:1"}
    assert all(one["logging"]["options"]["max-size"] for one in services.values())
    assert proxy_for("n1:7400", proxy)
    for name in "worker", "worker-credentials", "web", "cli":
        variables = proxy | services[name]["environment"]
        assert not any(proxy_for(f"{node}:7400", variables) for node in NODES)


def test_each_worker_has_its_own_disk_for_workspaces_and_caches(tmp_path: Path) -> None:
    worker = rendered(tmp_path, WORKER_OPTIONS="--no-pin-releases")["worker"]
    home = (DEPLOY / "Containerfile").read_text().partition("--home-dir")[2].split()[0]
    assert {one["target"] for one in worker["volumes"] if "source" not in one} == {"/tmp", home}
    assert not worker.get("tmpfs"), "Docker mounts it with noexec"
    assert worker["command"][-1] == "--no-pin-releases"
