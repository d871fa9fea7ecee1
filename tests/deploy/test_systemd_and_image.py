"""The systemd units and the Containerfile."""

from __future__ import annotations

import re
import shlex
import shutil
import sys
from pathlib import Path
from string import Template

import pytest

from coord.client import Client
from coord.node.provision.cluster import create
from coord.node.provision.layout import ClusterPlan, NodePlan
from tests.support.containers import DEPLOY, ROOT, Container, output_of, stop_all, tool
from tests.support.ports import free_ports

UNITS = NODE, WORKER, WEB = "coord.service", "coord-worker@.service", "coord-web.service"


def unit(name: str) -> str:
    text = (DEPLOY / "systemd" / name).read_text()
    return text.replace("/opt/coord/bin", str(Path(sys.executable).parent))


def setting(name: str, key: str) -> str:
    return re.findall(rf"^{key}=(.*)$", unit(name), re.MULTILINE)[0]


def test_systemd_accepts_the_units(tmp_path: Path) -> None:
    analyze = tool("systemd-analyze")
    if int(output_of(analyze, "--version").split()[1]) < 251:
        pytest.skip("the units need systemd 251")
    files = [tmp_path / name.replace("@", "@reports") for name in UNITS]
    for name, file in zip(UNITS, files, strict=True):
        file.write_text(unit(name))
    # Without this option, a misspelled setting is only a warning.
    output_of(analyze, "verify", "--recursive-errors=no", *files)
    output_of(analyze, "security", "--offline=true", "--threshold=20", files[0])


@pytest.mark.long
async def test_the_units_commands_run_a_node_a_worker_and_the_web_process(tmp_path: Path) -> None:
    client_port, peer_port, http_port, web_port = free_ports(4)
    plan = ClusterPlan("coord", (NodePlan("n1", "127.0.0.1", client_port, peer_port),))
    files = create(tmp_path / "cluster", plan)
    shutil.copy(ROOT / "examples/hello/tasks.py", tmp_path / "agent.py")
    local = {"/var/lib/coord": tmp_path / "cluster/n1", "%d/coord": files.credentials}
    node = Container(tmp_path / "node.log", local, {"COORD_HTTP_LISTEN": f"127.0.0.1:{http_port}"})
    worker = Container(tmp_path / "worker.log", local, directory=str(tmp_path))
    variables = dict(one.split("=") for one in shlex.split(setting(WORKER, "Environment")))
    local["%d/ca"] = tmp_path / "cluster/n1/tls/ca.crt"
    web = Container(tmp_path / "web.log", local, {"COORD_ENDPOINTS": f"127.0.0.1:{client_port}"})
    variables |= {"WEB_LISTEN": f"127.0.0.1:{web_port}", "WEB_OPTIONS": ""}
    try:
        node.start(setting(NODE, "ExecStart").split())
        await node.until_probe(http_port)
        worker.start(Template(setting(WORKER, "ExecStart")).substitute(variables).split())
        web.start(Template(setting(WEB, "ExecStart")).substitute(variables).split())
        await web.until_probe(web_port)
        async with Client(plan.endpoints, credentials=files.credentials) as client:
            task = await client.tasks.submit("hello", b'"Ada"')
            (done,) = await client.tasks.wait([task.task_id], timeout_ms=60_000)
        assert done.result == b'"Hello, Ada!"'
    finally:
        codes = await stop_all([worker, web]) + await stop_all([node])
    assert codes == [0, 0, 0]


@pytest.mark.long
def test_the_files_that_the_image_copies_are_enough_to_install(tmp_path: Path) -> None:
    text, source = (DEPLOY / "Containerfile").read_text(), tmp_path / "src"
    source.mkdir()
    for line in re.findall(r"^COPY (?!--from)(.*)$", text, re.MULTILINE):
        *names, target = line.split()
        for name in names:
            (shutil.copytree if (ROOT / name).is_dir() else shutil.copy)(
                ROOT / name, source / target
            )
    (requirement,) = re.findall(r'pip install --no-cache-dir "(.*)"', text)
    uv, venv = (sys.executable, "-m", "uv"), tmp_path / "venv"
    output_of(*uv, "venv", "--python", sys.executable, venv)
    output_of(*uv, "pip", "install", "--python", venv, requirement, cwd=source)
    output_of(venv / "bin/python", "-c", "import boto3, coord.node.serve", cwd=venv)
    assert "run" in output_of(venv / "bin/agentnode", "--help", cwd=venv)
