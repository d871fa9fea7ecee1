"""The loss of a private name is reported once, with its consequence, and stops nothing else."""

import asyncio
import dataclasses
import functools
import gc
import inspect
import re
import subprocess
import sys
from importlib.machinery import ModuleSpec
from importlib.util import module_from_spec
from pathlib import Path
from pkgutil import resolve_name
from types import FunctionType
from unittest import mock

import pytest
from structlog.testing import capture_logs

from agentnode import Agent, Context, Retry
from agentnode.interpreter import hooks
from coord.testing import LocalCluster

pytestmark = pytest.mark.slow

CONSEQUENCES = {name: text for text, names in hooks.HOOKS.items() for name in names}
# The test process cannot import these libraries, so their names are checked in a subprocess.
ISOLATED = [one for one in CONSEQUENCES if one.startswith(("aiohttp", "hypercorn", "pydevd"))]
# What is renamed inside each function or class.
RENAMES = {
    "asyncio:tasks._wait": "_wait waiter timeout timeout_handle",
    "asyncio:tasks.as_completed": "fs",
    "asyncio:futures._chain_future": "_chain_future",
    "asyncio:Task": "_fut_waiter",
    "asyncio:Future": "_callbacks",
    "asyncio:Queue": "_unfinished_tasks",
    "asyncio:BaseEventLoop": "_default_executor",
    "asyncio:StreamReader": "_paused",
    "asyncio:Handle": "_run _context",
    "contextlib:ExitStack": "_exit_callbacks",
    "concurrent.futures:Future": "_exception",
    "concurrent.futures.thread:_worker": "_worker work_queue",
    "concurrent.futures.thread:_WorkItem.run": "_WorkItem.run future",
    "concurrent.futures.thread:ThreadPoolExecutor": "_thread_name_prefix",
    "threading:Semaphore": "_value",
    "threading:Thread": "_target",
    "httpx:Client": "_send_single_request",
    "httpx2:AsyncClient": "_send_single_request",
    "aiohttp:ClientSession": "_request",
    "urllib3:HTTPConnectionPool": "urlopen",
    "anthropic:_base_client.SyncAPIClient": "_prepare_request",
    "openai:_base_client.AsyncAPIClient": "_prepare_request",
    "google.genai:chats._BaseChat": "_comprehensive_history _curated_history",
    "google.genai:_api_client.BaseApiClient": "_request _async_request _use_aiohttp",
    "google.genai:client.Client": "_api_client _interactions",
    "langgraph.prebuilt:ToolNode": "_tools_by_name",
    "pydantic_ai:_utils.run_in_executor": "run_sync",
    "deepagents.backends:local_shell.LocalShellBackend._execute": "Popen _communicate",
    "pydantic_ai:capabilities.HandleDeferredToolCalls": "partial _ask_with_token",
    "pydantic_ai:external_events._OperationAsk": "inline",
    "pydantic_ai:Agent": "_output_validators",
    "pydantic_ai:capabilities.Hooks": "_registry",
    "uvicorn.server:Server": "servers server_state",
}


@pytest.fixture(autouse=True)
def nothing_is_checked_yet(monkeypatch):
    monkeypatch.setattr(hooks, "_unchecked", {one.partition(":")[0] for one in CONSEQUENCES})


def renamed(value, old):
    """Return a copy of a function or a class in which a name has changed."""

    def new(name):
        return "renamed" if name == old else name

    if inspect.isclass(value):
        members = {
            new(name): renamed(one, old) if inspect.isfunction(one) else None
            for base in reversed(value.__mro__)
            for name, one in vars(base).items()
            if inspect.isfunction(one) or not name.startswith("__")
        }
        return type(value.__name__, (), {**members, "__module__": value.__module__})
    code, tables = value.__code__, ("co_names", "co_varnames", "co_cellvars")
    names = {one: tuple(map(new, getattr(code, one))) for one in tables}
    code = code.replace(co_qualname=new(code.co_qualname), **names)
    return FunctionType(code, value.__globals__, None, value.__defaults__, value.__closure__)


def losses_with(name, change):
    """Only the check sees the change: built-in classes are immutable, and others are in use."""
    pytest.importorskip(module := name.partition(":")[0])
    hooks._unchecked.add(module)

    def resolve(one):
        return change(resolve_name(one)) if one == name else resolve_name(one)

    with mock.patch("agentnode.interpreter.internals.resolve_name", resolve):
        return [*hooks.new_losses(), *hooks.new_losses()]


@pytest.mark.parametrize("name", [one for one in CONSEQUENCES if one not in ISOLATED])
def test_each_loss_is_reported_once(name):
    assert losses_with(name, lambda found: found) == []
    inner = [functools.partial(renamed, old=old) for old in RENAMES.get(name, "").split()]
    if inner:
        assert losses_with(name, functools.partial(renamed, old="unrelated")) == []
    for change in (lambda found: found.is_gone, *inner):
        (text,) = losses_with(name, change)
        assert f"{name.replace(':', '.')} have changed, so {CONSEQUENCES[name]}." in text


def test_losses_in_isolated_libraries_are_reported_once():
    libraries = Path(sys.prefix, "tracers/site-packages")
    if not libraries.is_dir():
        pytest.skip("the extra tracer-tests is not installed: see .ci/run")
    debugger = Path(pytest.importorskip("debugpy").__file__).parent / "_vendored/pydevd"
    program = (
        f"import sys; sys.path += {[str(libraries), str(debugger)]}\n"
        f"from {__name__} import test_each_loss_is_reported_once as check\n"
        f"for name in {ISOLATED}: check(name)"
    )
    subprocess.run([sys.executable, "-c", program], cwd=Path(__file__).parents[4], check=True)


def test_every_private_name_of_the_package_is_checked():
    table = Path(hooks.__file__)
    sources = "".join(one.read_text("utf-8") for one in table.parent.glob("*.py") if one != table)
    used = set(re.findall(r'["\w)]\.?(?<=[".])(?<!self\.)(?<!sys\.)(_[a-zA-Z]\w+)', sources))
    assert used - set(re.findall(r"\w+", table.read_text("utf-8"))) == {"_pydevd_bundle"}
    assert RENAMES.keys() <= CONSEQUENCES.keys()


def test_another_layout_of_frames_is_reported(monkeypatch):
    original = gc.get_referents
    monkeypatch.setattr(gc, "get_referents", lambda one: original(one)[:1])
    (text,) = hooks.new_losses()
    assert "a timeout around a durable call" in text


def test_another_place_for_default_factories_is_reported():
    without_init = functools.partial(dataclasses.make_dataclass, init=False)
    (text,) = losses_with("dataclasses:make_dataclass", lambda _: without_init)
    assert "generated ID" in text


def test_a_test_double_is_no_loss(monkeypatch):
    monkeypatch.setitem(sys.modules, "aiohttp", mock.MagicMock())
    for double in mock.MagicMock(), type("Fake", (), {}), lambda: None, functools.partial(dict):
        assert losses_with("httpx:Client", lambda _, double=double: double) == []


def test_a_library_is_checked_only_once_its_import_has_finished(monkeypatch):
    monkeypatch.setitem(sys.modules, "pydevd", module_from_spec(spec := ModuleSpec("pydevd", None)))
    spec._initializing = True
    assert [*hooks.new_losses()] == []
    spec._initializing = False
    assert len([*hooks.new_losses()]) == 1


async def test_a_worker_warns_once_and_continues(monkeypatch):
    monkeypatch.setattr(asyncio.tasks, "_wait", renamed(asyncio.tasks._wait, "waiter"))
    agent = Agent()

    @agent.task(retry=Retry(1))
    async def nap(ctx: Context) -> int:
        done, _ = await asyncio.wait([asyncio.ensure_future(ctx.step(int))], timeout=60)
        monkeypatch.setitem(sys.modules, "pydevd", module_from_spec(ModuleSpec("pydevd", None)))
        return len(done)

    async with LocalCluster() as cluster:
        with capture_logs() as logs:
            cluster.work(agent)
            for _ in range(2):
                assert await (await nap.submit()).result() == 1
                lost = re.findall(r"the internals of (\S+)", str(logs))
                assert lost == ["asyncio.tasks._wait", "pydevd.PyDB.do_wait_suspend"]
