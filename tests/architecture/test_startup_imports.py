"""Each kind of process loads only what it needs, and nothing slow once its event loop runs."""

from __future__ import annotations

import asyncio
import os
import re
import subprocess
import sys
from importlib import metadata

import pytest

import agentnode
from bench.profiling.startup import PROGRAMS, ROOT
from coord.node.rpc.version import VERSION
from tests.support.client import fake_cluster

FEATURE_LEVELS = {"coord.core.base", "coord.core.base.levels"}  # all that clients need of the core
SERVER = {"coord.node.rpc", "cryptography", "prometheus_client"}
UNWANTED = {
    "coord --help": {*SERVER, "grpc", "asyncio", "rich", "coord.client", "coord.cli.tasks"},
    "import agentnode": {*SERVER, "grpc", "asyncio", "pydantic", "importlib.metadata"},
    "application": {*SERVER, "typer"},
    "coord task": {*SERVER, "agentnode", "structlog", "coord.cli.workflows.workflow"},
    "coord workflow": {*SERVER, "agentnode", "structlog", "coord.workflow.forms"},
    "worker": SERVER,
    "lease keeper": {*SERVER, "agentnode.sdk", "pydantic", "structlog"},
    "node": {"agentnode", "coord.client", "prometheus_client"},
}
RARELY_NEEDED = {"jsonschema", "regex", "ruamel.yaml", "starlette", "opentelemetry"}
QUICK = ("coord --help", "import agentnode", "application")


def python(*arguments: str) -> subprocess.CompletedProcess[str]:
    env = {name: value for name, value in os.environ.items() if not name.startswith("GRPC_")}
    done = subprocess.run(
        [sys.executable, *arguments], cwd=ROOT, env=env, capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stderr[-2000:]
    return done


@pytest.mark.parametrize(
    "name", [pytest.param(one, marks=() if one in QUICK else pytest.mark.slow) for one in PROGRAMS]
)
def test_a_process_loads_only_what_it_needs(name):
    trace = python("-v", *PROGRAMS[name]).stderr
    loaded = set(re.findall(r"^import '([\w.]+)'", trace, re.MULTILINE))
    assert "coord" in loaded
    assert not loaded & (UNWANTED[name] | RARELY_NEEDED)
    if name != "node":
        assert {one for one in loaded if one.startswith("coord.core.")} <= FEATURE_LEVELS


COMMAND = """
import atexit, sys
from coord.cli.main import main

atexit.register(lambda: print(*sys.modules))
main()
"""


@pytest.mark.parametrize(
    ("command", "service", "most"),
    [
        ("kv get --prefix a", "coord.client.kv", 140),
        ("task submit -q jobs --payload a", "coord.client.tasks.tasks", 270),
    ],
)
async def test_a_short_command_loads_only_the_service_that_it_calls(command, service, most):
    async with fake_cluster() as (node,):
        words = [*command.split(), "--endpoints", node.address]
        loaded = set((await asyncio.to_thread(python, "-c", COMMAND, *words)).stdout.split())
    assert service in loaded
    assert not loaded & {"coord.client.preloaded", "coord.client.topics.topics", "rich.console"}
    assert sum(one.startswith("coord.") for one in loaded) <= most


LATE_IMPORTS = """
import sys
from {package} import Client

before = set(sys.modules)
for name in sorted(before):
    module = sys.modules[name]
    # These two defer slow libraries that few programs need.
    if name.startswith("coord.client") and not name.endswith(("boards.values", "compression")):
        for attribute in list(vars(module)):
            getattr(module, attribute)
print(*set(sys.modules) - before)
"""


@pytest.mark.parametrize(
    "package", ["coord.client", pytest.param("coord.client.sync", marks=pytest.mark.slow)]
)
def test_a_program_gets_the_client_with_its_lazy_imports_loaded(package):
    late = python("-c", LATE_IMPORTS.format(package=package)).stdout.split()
    assert not late, "add these to coord/client/preloaded.py"


FIRST_RUN = """
import asyncio, sys
import agentnode
from coord.testing import LocalCluster

agent = agentnode.Agent()

@agent.task()
async def double(ctx: agentnode.Context, number: int) -> int:
    return await ctx.step(lambda: 2 * number, key="double")

@agent.workflow()
def review():
    return agentnode.approve("How many?", answer=int)

async def main():
    async with LocalCluster() as cluster:
        before = set(sys.modules)
        cluster.work(agent)
        assert await agentnode.gather(await double.submit(2)) == [4]
        assert review.definition
        return set(sys.modules) - before

print(*asyncio.run(main()))
"""


@pytest.mark.slow
def test_the_first_task_and_workflow_import_nothing_slow_on_the_event_loop():
    late = python("-c", FIRST_RUN).stdout.splitlines()[-1].split()
    assert [one for one in late if one.partition(".")[0] not in sys.stdlib_module_names] == []


def test_the_package_behaves_as_if_it_were_loaded():
    program = """
import gc, os, agentnode
assert os.environ["GRPC_ENABLE_FORK_SUPPORT"] == "0"
frozen = gc.get_freeze_count()
names = dir(agentnode)
from agentnode import *
assert {"Agent", "Client"} < set(agentnode.__all__) <= set(names) & set(globals())
assert agentnode.errors.PermanentError is PermanentError
assert not hasattr(agentnode, "Agnet")
assert gc.isenabled() and gc.get_freeze_count() <= frozen
"""
    python("-c", program)


QUIET_RUN = """
import logging, os, sys
os.environ.pop("COORD_ENDPOINTS", None)
os.environ["COORD_DIR"] = sys.argv[1]
from agentnode import Agent, Context, Retry

agent = Agent()

@agent.task(retry=Retry(2))
async def job(ctx: Context, fails: bool) -> None:
    def work() -> None:
        if fails and ctx.attempt == 1:
            raise ValueError("red \\x1b[31m")

    await ctx.step(work)

agent.run(job, False)
assert "structlog" not in sys.modules
if sys.argv[2] == "worker started":
    logging.basicConfig(level=logging.INFO)
agent.run(job, sys.argv[2] != "worker started")
"""


@pytest.mark.slow
@pytest.mark.parametrize("event", ["ValueError: red", "worker started"])
def test_a_script_loads_structlog_for_its_first_visible_event(tmp_path, event):
    (script := tmp_path / "app.py").write_text(QUIET_RUN, encoding="utf-8")
    done = python(str(script), str(tmp_path / "store"), event)
    assert event in done.stderr
    assert "worker=" in done.stderr
    assert "\x1b" not in done.stderr
    assert not done.stdout


def test_a_node_reports_the_installed_version():
    assert metadata.version("coord-store") == VERSION


def test_applications_import_everyday_names_from_agentnode():
    programs = [path.read_text(encoding="utf-8") for path in ROOT.glob("examples/**/*.py")]
    for page in ROOT.glob("docs/guides/**/*.md"):
        programs += page.read_text(encoding="utf-8").split("```")
    imports = [
        set(re.findall(r"\w+", names))
        for text in programs
        if "from agentnode import" in text
        for names in re.findall(r"^from coord.client import (\([^)]*\)|.*)", text, re.MULTILINE)
    ]
    assert not [names for names in imports if names <= set(agentnode.__all__)]
