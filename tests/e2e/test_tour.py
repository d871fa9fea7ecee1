"""The README, the tour and the tutorial work on real nodes."""

from __future__ import annotations

import asyncio
import json
import os
import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import AsyncExitStack
from pathlib import Path

import pytest

from agentnode import RegistryRunner, Worker, WorkerConfig
from coord.client import Client
from coord.localcluster import LocalCluster, free_base_port
from examples.hello import tasks as hello
from tests.support.page_project import save_files
from tests.support.pages import Page, Shell
from tests.support.ports import free_port

ROOT = Path(__file__).resolve().parents[2]
TOUR = Page(
    "guides/cli.md", "", "Tasks", "Workflows", "Failover", "Limits", "Locks and keys", "Clean up"
)

pytestmark = pytest.mark.integration


@pytest.fixture
def port(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[int]:
    """Give `coord local` a directory of its own and a free base port, and clean up after it."""
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))
    yield free_base_port(3)
    LocalCluster(tmp_path / "coord" / "cluster").down(wipe=True)


def commands(page: Page, port: int) -> str:
    """Return the page's commands, from the start of its cluster onward."""
    _, up, rest = "".join(page.blocks("bash")).partition("coord local up")
    return f"{up} --no-web --base-port {port}{rest}"


@pytest.mark.slow
async def test_the_tour_works_on_real_nodes(port: int, capfd: pytest.CaptureFixture[str]) -> None:
    """Only the nodes are processes. The commands and the worker run in this one."""

    async def export(assignment: str) -> None:
        assert assignment == "COORD_ENDPOINTS=$(coord local endpoints)"
        shell.endpoints = (await shell.run("coord local endpoints")).strip()

    async def agentnode(*arguments: str) -> None:
        assert arguments == ("run", "examples/hello/tasks.py", "--slots", "4", "&")
        client = await background.enter_async_context(Client(shell.endpoints))
        worker = Worker(client, RegistryRunner(hello.agent.registry), WorkerConfig(("hello",), 4))
        running = asyncio.create_task(worker.run())
        background.push_async_callback(asyncio.wait_for, running, None)
        background.callback(worker.stop)

    async def python(file: str) -> None:
        assert ROOT / file == Path(hello.__file__)
        os.environ["COORD_ENDPOINTS"] = shell.endpoints
        await hello.main()

    async with AsyncExitStack() as background:
        shell = Shell(
            (),
            export=export,
            agentnode=agentnode,
            python=python,
            kill=lambda _: background.aclose(),
        )
        before, after = commands(TOUR, port).split("coord local kill n1\n")
        printed = await shell.run(before)
        leader = json.loads(await shell.run("coord status -o json"))["leader"]
        printed += await shell.run(f"coord local kill {leader}\n{after}")
    for name in ("Ada", "Grace", "Edsger", "Alan"):
        assert f"Hello, {name}!" in printed
    assert "All about the history of tides. All about the future of tides." in printed
    assert "large" in printed
    assert "fencing token: " in capfd.readouterr().out


def paste(script: str, folder: Path) -> str:
    """Run a script in bash, and return its output."""
    environment = {
        **os.environ,
        "COORD_ENDPOINTS": "",
        "COORD_DIR": str(folder / ".coord"),
        "PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}",
        "PYTHONUNBUFFERED": "1",
    }
    command = ["bash", "-c", f"set -eo pipefail\ntrap 'kill $(jobs -p) || true' EXIT\n{script}"]
    return subprocess.check_output(command, cwd=folder, env=environment, text=True, timeout=200)


def until_logged(text: str) -> str:
    return f"until grep -qs '{text}' log; do kill -0 $!; sleep 0.02; done\n"


@pytest.mark.slow
def test_the_first_program_of_the_readme_resumes_after_a_kill(tmp_path: Path) -> None:
    page = Page("../README.md")
    (tmp_path / "app.py").write_text(page.block("# app.py"))
    _, *lines = page.block("$ python app.py").splitlines()
    script = "\n".join(line[2:] for line in lines if line.startswith("$ "))
    paste("exec >log\n" + script.replace("sleep 4;", until_logged("writing body")), tmp_path)
    shown = [line for line in lines if not line.startswith("$ ")]
    assert (tmp_path / "log").read_text().splitlines() == shown


@pytest.mark.long
def test_the_readme_starts_a_cluster_and_a_chaos_test(port, tmp_path):
    _, _, script = Page("../README.md").block("scripts/cluster up").partition("\n")
    script = script.replace("scripts/cluster", "coord local").replace("duration 30", "duration 5")
    # The default endpoints are those of the default base port.
    up = f"coord local up --no-web --base-port {port}"
    printed = paste(f'{up}\nexport COORD_ENDPOINTS="$(coord local endpoints)"\n{script}', tmp_path)
    assert "completed" in printed
    assert printed.count("follower") >= 2


@pytest.mark.long
def test_the_tutorial_works_when_pasted(port: int, tmp_path: Path) -> None:
    page = Page("guides/tutorial.md")
    save_files(page, tmp_path)
    script = "".join(page.blocks("bash")[1:]).partition("coord local up")[0]
    script = script.replace("kill $!", f"{until_logged('waiting for approval')}kill $!")
    script = script.replace("kill -9", f"{until_logged('the causes')}kill -9")
    paste(f"exec >log 2>&1\n{script}{commands(page, port)}", tmp_path)
    printed = (tmp_path / "log").read_text()
    assert printed.count("ask_model:") == 3
    assert "\nPublished\n" in printed
    assert printed.count("asking: the history") == printed.count("published:") == 1
    assert '"Published"' in printed
    assert "1 passed" in printed


def on_secured_nodes(script: str, port: int) -> str:
    """Replace the production guide's local cluster with its servers, on loopback addresses."""
    init, users = Page("guides/production.md", "Move to servers").blocks("bash")
    for n in (1, 2, 3):
        init = init.replace(f"10.0.0.{n}", f"127.0.0.1:{port + n - 1}")
        init += f"coord serve --config cluster/n{n}/coord.toml &\n"
    init += "until coord --credentials cluster/admin.credentials task list; do kill -0 $!; done\n"
    script = "\n".join(line for line in script.splitlines() if "coord local" not in line)
    script = script.replace("agentnode", "COORD_CREDENTIALS=worker.credentials agentnode")
    return init + users + script.replace("python", "COORD_CREDENTIALS=web.credentials python")


@pytest.mark.long
@pytest.mark.skipif(not shutil.which("curl"), reason="install curl")
@pytest.mark.parametrize("secured", [False, True])
def test_the_production_guide_works_when_pasted(port: int, tmp_path: Path, secured: bool) -> None:
    page = Page("guides/production.md", "", "Run it on three nodes")
    save_files(page, tmp_path)
    script = commands(page, port).replace("--port 8000", f"--port {(web := free_port())}")
    script = script.replace(":8000/", f":{web}/")
    script = script.replace("say tea", f"{until_logged('Uvicorn running')}say tea")
    script = on_secured_nodes(script, port) if secured else script
    prelude = "trap 'kill -9 $(jobs -p) || true' EXIT\nexport no_proxy=127.0.0.1\nexec >>log 2>&1"
    paste(f"{prelude}\n{script}", tmp_path)
    printed = (tmp_path / "log").read_text()
    assert "Your tea is on its way." in printed
    assert printed.count("ordered:") == 1
    assert printed.count("tool-approval-request") == 2
