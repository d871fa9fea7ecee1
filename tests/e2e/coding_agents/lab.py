"""A cluster, a worker of examples/coding_agents, a repository, and a person who uses them."""

from __future__ import annotations

import asyncio
import json
import os
import re
import shlex
import shutil
import socket
import subprocess
import sys
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from pathlib import Path

import psutil

from coord.client import Client, LimitBudget, TaskApproval
from coord.localcluster import LocalCluster
from coord.localcluster.playground import Fleet
from coord.localcluster.ports import free_base_port
from tests.e2e.coding_agents.ledger import REAL_KEY, Ledger
from tests.e2e.coding_agents.model import Model, scripted_model
from tests.support.pages import Shell
from tests.support.repositories import ROOT, git, new_repository

INSTALLED = ROOT / ".venv/coding-agents"
REAL_AGENTS = {"claude": "claude-agent-acp", "codex": "codex-acp", "opencode": "opencode"}
BUDGET, PLENTY = "coding-agents/tokens", 100_000_000
PATIENCE_S = 150

# They run in the lab's folder, $LAB. A file `hold-NAME` keeps one from finishing.
_HOLD = 'while [ -e "$LAB/hold-$1" ]; do sleep 0.1; done'
_PROGRAMS = {
    "record": f'echo "$1" >> "$LAB/ran"; {_HOLD}',
    "check": 'at=$(git rev-parse HEAD); echo "begin $at" >> "$LAB/tests"\n'
    f'{_HOLD}; echo "pass $at" >> "$LAB/tests"',
}
_BEFORE_START = '[ ! -e "$LAB/before-start" ] || . "$LAB/before-start"'


async def until(condition: Callable[[], object], what: str):
    """Return the first true value of a plain or async function."""
    deadline = asyncio.get_running_loop().time() + PATIENCE_S
    while True:
        value = condition()
        if value := await value if isinstance(value, Awaitable) else value:
            return value
        assert asyncio.get_running_loop().time() < deadline, f"timed out waiting for {what}"
        await asyncio.sleep(0.1)


class Lab:
    cluster: LocalCluster
    client: Client
    model: Model
    fleet: Fleet

    def __init__(self, folder: Path, agent: str) -> None:
        self.folder, self.agent, self.ledger = folder, agent, Ledger()
        self.tasks: dict[str, str] = {}  # the ID of each job
        self._prompts: Counter[str] = Counter()
        self._workers = 0

    def lines(self, name: str) -> list[str]:
        return path.read_text().splitlines() if (path := self.folder / name).exists() else []

    def logs(self) -> str:
        logs = sorted(self.folder.glob("worker-*.log"))
        return "\n".join(f"{one.name}:\n{one.read_text()[-3_000:]}" for one in logs)

    def workspaces_in_use(self) -> set[str]:
        """Return those that hold the working directory of a process."""
        disk = self.folder / "disk"
        folders = [Path(one.info["cwd"] or "/") for one in psutil.process_iter(["cwd"])]
        return {one.relative_to(disk).parts[0] for one in folders if disk in one.parents}

    def start_worker(self) -> None:
        self._workers += 1
        self.fleet.start(f"worker-{self._workers}")

    async def replace_worker(self, *, loses_disk: bool = False) -> None:
        self.fleet.kill(f"worker-{self._workers}")
        await until(lambda: not self.workspaces_in_use(), "the agent to die with its worker")
        if loses_disk:
            shutil.rmtree(self.folder / "disk")
        self.start_worker()

    async def coord(self, line: str) -> str:
        return await Shell(self.cluster.endpoints).run(f"coord {line}")

    async def set_budget(self, left: int) -> None:
        spent = (await self.client.limits.get(BUDGET)).spent if self.tasks else 0
        await self.client.limits.set(BUDGET, budget=LimitBudget(max(1, spent + left), hard=True))

    # What the person does.

    def _numbered(self, job: str, prompt: str) -> str:
        self._prompts[job] += 1
        return f"Job {job}, prompt {self._prompts[job]}. {prompt}"

    async def submit(self, job: str, prompt: str) -> None:
        terms = {
            "prompt": self._numbered(job, prompt),
            "repository": str(self.folder / "origin"),
            "test": "check tests",
            "agent": self.agent if self.agent in REAL_AGENTS else "own-agent --acp",
            "review": True,
        }
        payload = shlex.quote(json.dumps(terms))
        line = f"task submit --queue coding-agents --type run_job --payload {payload}"
        self.tasks[job] = (await self.coord(line)).split()[-1]

    async def say(self, job: str, prompt: str) -> None:
        value = shlex.quote(json.dumps(prompt and self._numbered(job, prompt)))
        await self.coord(f"task signal {self.tasks[job]} prompt --value {value}")

    async def waiting(self, job: str) -> TaskApproval | None:
        """Return what a job asks for, or None once it waits for a prompt or has ended."""

        async def look():
            task = await self.client.tasks.get(self.tasks[job])
            assert not task.parked, task.parked
            if task.finished or "prompt" in task.waits_for:
                return [None]
            return task.waits_for and await self.client.tasks.approvals(task.task_id)

        return (await until(look, f"{job} to wait for a person"))[0]

    async def content(self, request: TaskApproval) -> str:
        return json.dumps(await self.client.tasks.approval_content(request))

    async def approve(self, job: str) -> None:
        request = await self.waiting(job)
        assert request, await self.client.tasks.get(self.tasks[job])
        self.ledger.approved += set(re.findall(r"record (\w+)", await self.content(request)))
        await self.coord(f"task approve {request.task_id} tool --request {request.request_id}")

    async def reject_the_rest(self, job: str) -> list[str]:
        """Reject requests until the job has answered, and return them."""
        rejected = []
        while request := await self.waiting(job):
            rejected.append(await self.content(request))
            await self.coord(f"task reject {request.task_id} tool --request {request.request_id}")
        return rejected

    async def close_ledger(self) -> Ledger:
        """Collect the evidence. Every job must have ended."""
        ledger = self.ledger
        for job, task_id in self.tasks.items():
            task = await self.client.tasks.get(task_id)
            assert task.finished, task
            if task.result and json.loads(task.result)["commit"]:
                ledger.merged.append(job)
            cost = json.loads(await self.coord(f"cost --run {task_id} -o json"))["total"]
            ledger.costs[job] = cost["input_tokens"] + cost["output_tokens"]
            ledger.estimates[job] = cost["estimated_tokens"]
        ledger.charged = (await self.client.limits.get(BUDGET)).spent
        ledger.ran, ledger.tests, ledger.pushed = map(self.lines, ("ran", "tests", "pushed"))
        ledger.environments = "\n".join(self.lines("environments"))
        assert "HOME=" in ledger.environments
        ledger.changelog = self.on_branch("CHANGELOG.md").splitlines()
        return ledger

    def on_branch(self, name: str) -> str:
        command = ["git", "-C", self.folder / "origin", "show", f"coding-agents:{name}"]
        return subprocess.run(command, capture_output=True, text=True, check=False).stdout

    def write_program(self, path: Path, script: str) -> None:
        path.parent.mkdir(exist_ok=True)
        lab = shlex.quote(str(self.folder))
        path.write_text(f'#!/bin/sh\nLAB={lab}\nenv >> "$LAB/environments"\n{script}\n')
        path.chmod(0o755)


def _prepare(lab: Lab, example: Path) -> None:
    if lab.agent in REAL_AGENTS:
        interfaces = [name for _, name in socket.if_nameindex()]
        assert interfaces == ["lo"], f"real agents run only without a network, not on {interfaces}"
        name = REAL_AGENTS[lab.agent]
        command = [str(INSTALLED / "node_modules/.bin" / name)]
    else:
        name, command = "own-agent", [sys.executable, "-I", str(example / "scripted_agent.py")]
    launcher = f'{_BEFORE_START}\nexec {shlex.join(command)} "$@"'
    for program, script in (_PROGRAMS | {name: launcher}).items():
        lab.write_program(lab.folder / "bin" / program, script)
    origin = new_repository(lab.folder / "origin")
    (origin / "CHANGELOG.md").touch()
    git(origin, "add", ".")
    git(origin, "commit", "-m", "Add a changelog")
    lab.write_program(origin / ".git/hooks/post-receive", 'cut -d " " -f 2 >> "$LAB/pushed"')


@asynccontextmanager
async def open_lab(folder: Path, agent: str, nodes: int, source: Path = ROOT) -> AsyncIterator[Lab]:
    """`source` is the folder that holds `examples`, or a copy with a planted bug."""
    lab = Lab(folder, agent)
    _prepare(lab, source / "examples/coding_agents")
    async with AsyncExitStack() as stack:
        lab.model = stack.enter_context(scripted_model(lab.ledger, folder / "requests"))
        lab.cluster = LocalCluster(folder / "cluster", nodes, free_base_port(nodes))
        stack.callback(lab.cluster.down, 0)
        url = f"http://127.0.0.1:{lab.model.server_port}"
        environment = {name: one for name, one in os.environ.items() if name.startswith("PYTHON")}
        await asyncio.to_thread(lab.cluster.up, PATIENCE_S * 1_000)
        environment |= {
            "PATH": f"{folder / 'bin'}{os.pathsep}{os.environ['PATH']}",
            "HOME": str(folder),
            "TMPDIR": str(folder),
            "PYTHONPATH": f"{source}{os.pathsep}{ROOT}",
            "COORD_ENDPOINTS": ",".join(lab.cluster.endpoints),
            "AGENTNODE_WORKSPACE_DIR": str(folder / "disk"),
            "ANTHROPIC_BASE_URL": url,
            "ANTHROPIC_API_KEY": REAL_KEY,
            "OPENAI_BASE_URL": f"{url}/v1",
            "OPENAI_API_KEY": REAL_KEY,
        }
        options = ["--slots", "4", "--lease-ttl-ms", "20000"]  # longer than a slow election
        lab.fleet = Fleet("examples.coding_agents.jobs", options, folder, environment)
        stack.callback(lab.fleet.stop)
        lab.client = await stack.enter_async_context(Client(lab.cluster.endpoints))
        await lab.set_budget(PLENTY)
        lab.start_worker()
        try:
            yield lab
        except Exception as error:
            for job, task_id in lab.tasks.items():
                with suppress(Exception):
                    error.add_note(f"{job}: {await lab.coord(f'task explain {task_id}')}")
            error.add_note(lab.logs())
            raise
