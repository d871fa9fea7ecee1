"""The private APIs of other libraries work as coord assumes, in the installed versions. The `long`
tests repeat this with the oldest and the newest supported versions.

PySyncObj is pinned to one version."""

from __future__ import annotations

import ast
import asyncio
import os
import re
import runpy
import sqlite3
import subprocess
import sys
import tomllib
from collections.abc import Iterator
from importlib import import_module, metadata
from importlib.util import find_spec
from pathlib import Path
from typing import Any
from xml.etree import ElementTree

import pytest
from packaging.requirements import Requirement

from agentnode import Agent, Context, Retry
from agentnode.interpreter.hooks import HOOKS
from agentnode.interpreter.internals import is_intact
from coord.integrations import FrameworkError
from coord.integrations.internals import INTERNALS, check_internals
from coord.testing import LocalCluster
from tests.support.extras import needs_extra

pytestmark = pytest.mark.slow

ROOT = Path(__file__).parents[2]
HERE = "tests/adapters/test_private_apis.py::"

# Libraries whose oldest versions can be installed together, and the tests that cover them.
GROUPS = {
    "core": (
        "grpcio cryptography pydantic pydantic-core httpx httpx2 anyio debugpy aiosqlite",
        "tests/unit/client/test_wakeups.py",
        f"{HERE}test_cryptography_reveals_the_length_of_a_salt",
        f"{HERE}test_pydantic_builds_a_validator_from_a_changed_schema",
        f"{HERE}test_each_http_request_is_observed",
        f"{HERE}test_anyio_loads_its_backend_for_a_cancel_scope",
        f"{HERE}test_debugpy_waits_in_a_known_function",
        f"{HERE}test_aiosqlite_wraps_a_standard_connection",
    ),
    "clients": (
        "openai anthropic google-genai",
        f"{HERE}test_a_metered_client_records_its_call",
        f"{HERE}test_a_bedrock_client_keeps_its_profile_and_connections",
    ),
    "frameworks": (
        "langgraph langgraph-checkpoint pydantic-ai-slim openai-agents a2a-sdk distributed",
        f"{HERE}test_an_adapter_finds_its_internals",
        f"{HERE}test_a_tool_node_has_its_tools",
        f"{HERE}test_pydantic_ai_has_the_values_that_its_adapter_reads",
    ),
}
# coord does not depend on these. They are the oldest that Starlette and ipykernel accept.
INDIRECT = ("anyio>=3.6.2", "debugpy>=1.6.5")
PROBED = {
    *("_handle_events", "_salt_length", "_conn"),
    *("_api_client", "_async_request", "_interactions", "_use_aiohttp", "_use_google_auth_sync"),
    *("_active_task_registry", "_adaptive", "_instructions", "_output_validators"),
    *("_system_prompts", "_check_command_form", "_start_dir", "_program_error_result"),
    *("_wait_and_collect_output", "_raise_command_timeout", "_host"),
    *("_already_attempted", "_remaining"),
    *(name.rpartition(".")[2] for names in INTERNALS.values() for name in names),
}
STANDARD = {"_asdict", "_fields", "_field_defaults", "_getframe", "_make", "_replace", "_target"}
SCANNED = ("coord/integrations", "coord/security", "coord/web", "coord/client")
DEFINITION = re.compile(
    r"def (_\w+)|\[.(_\w+).\] = |self\.(_\w+)(?=[^=(\n]* = )|  (_\w+)(?=: | = )"
)


def installed(name: str) -> Any:
    """Import a library. Only one that is absent is a reason to skip."""
    try:
        metadata.version({"google.genai": "google-genai"}.get(name, name))
    except metadata.PackageNotFoundError:
        pytest.skip(f"{name} is not installed")
    return import_module(name)


@pytest.mark.parametrize("extra", INTERNALS)
def test_an_adapter_finds_its_internals(extra: str) -> None:
    feature, extra = extra, extra.partition(":")[0]
    needs_extra(extra)
    check_internals(feature)
    import_module(f"coord.integrations.{extra.replace('-', '_')}")


def test_the_installed_libraries_have_their_hooks() -> None:
    for name, test in (one for names in HOOKS.values() for one in names.items()):
        if find_spec(re.split("[.:]", name)[0]) and find_spec(name.partition(":")[0]):
            assert is_intact(name, test), name


@pytest.mark.parametrize(
    "name", ["_host._OUTPUT_DRAIN_GRACE", "_host._check_command_form", "_host"]
)
def test_only_commands_need_the_internals_of_pydantic_ais_shell(
    name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    needs_extra("pydantic-ai")
    adapter = import_module("coord.integrations.pydantic_ai")
    monkeypatch.delattr(f"pydantic_ai.workspaces.{name}")
    assert runpy.run_path(str(adapter.__file__))["CoordDurability"]()
    workspace = runpy.run_path(adapter.workspace.__file__)["CoordWorkspace"]
    assert workspace(read_only=True).read_only
    with pytest.raises(FrameworkError, match=r"CoordWorkspace does not work .*_host.*pip install"):
        workspace()


def test_a_tool_node_has_its_tools() -> None:
    needs_extra("langgraph")

    def look_up() -> None:
        """Find an order."""

    node = import_module("langgraph.prebuilt").ToolNode([look_up])
    assert node._tools_by_name["look_up"].func is look_up


async def test_pydantic_ai_has_the_values_that_its_adapter_reads() -> None:
    needs_extra("pydantic-ai")
    agent = import_module("pydantic_ai").Agent("test", instructions="Help.", system_prompt="Hi.")
    assert [one.instruction for one in agent._instructions] == ["Help."]
    assert (agent._system_prompts, agent._output_validators) == (("Hi.",), [])
    agent.output_validator(lambda text: text)
    assert agent._output_validators
    result = await agent.run("Hello")
    assert vars(result._state)["run_id"] == result.run_id
    hooks = import_module("pydantic_ai.capabilities").Hooks(after_run=lambda ctx, result: result)
    assert ("after_run" in hooks._registry, "before_run" in hooks._registry) == (True, False)
    note = import_module("pydantic_ai._model_request_attempts")._ATTEMPT_TIMING
    assert note.startswith(import_module("coord.integrations.pydantic_ai.errors")._ATTACHED)


def test_cryptography_reveals_the_length_of_a_salt() -> None:
    from cryptography.hazmat.primitives import hashes
    from cryptography.hazmat.primitives.asymmetric import padding

    assert padding.PSS(padding.MGF1(hashes.SHA256()), 20)._salt_length == 20


def test_pydantic_builds_a_validator_from_a_changed_schema() -> None:
    from pydantic import BaseModel
    from pydantic_core import SchemaValidator

    from coord.client.serializer.readers import _validator

    class Order(BaseModel):
        count: int

    schema: Any = Order.__pydantic_core_schema__
    fields = {"count": {"type": "model-field", "schema": {"type": "str"}}}
    changed = {**schema, "schema": {**schema["schema"], "fields": fields}}
    assert SchemaValidator(changed).validate_python({"count": "1"}).count == 1  # it is ignored
    assert _validator(changed).validate_python({"count": "1"}).count == "1"


@pytest.mark.parametrize("name", ["httpx", "httpx2"])
async def test_each_http_request_is_observed(name: str) -> None:
    from coord.integrations.model_calls import http

    library, models = installed(name), []
    transport = library.MockTransport(lambda _: library.Response(200))
    url, form = "http://127.0.0.1:9/images/edits", {"model": "painter"}
    http.install()
    token = http.observer.set(lambda prompt, *_: models.append(prompt.model))
    try:
        with library.Client(transport=transport) as blocking:
            blocking.post(url, json={**form, "prompt": "Hi"})
        async with library.AsyncClient(transport=transport) as client:
            await client.post(url, data=form, files={"image": b"png"})
    finally:
        http.observer.reset(token)
    assert models == ["painter", "painter"]


async def test_anyio_loads_its_backend_for_a_cancel_scope() -> None:
    with installed("anyio").move_on_after(60) as scope:
        assert type(scope).__module__ == "anyio._backends._asyncio"


def test_debugpy_waits_in_a_known_function() -> None:
    folder = Path(installed("debugpy").__file__).parent / "_vendored/pydevd"
    assert (folder / "_pydevd_bundle").is_dir()
    assert "def do_wait_suspend(" in (folder / "pydevd.py").read_text(encoding="utf-8")


async def test_aiosqlite_wraps_a_standard_connection() -> None:
    async with installed("aiosqlite").connect(":memory:") as connection:
        assert isinstance(connection._conn, sqlite3.Connection)


@pytest.mark.parametrize("name", ["openai", "anthropic", "google.genai"])
async def test_a_metered_client_records_its_call(name: str) -> None:
    from coord.integrations.usage import metered
    from tests.support.provider_formats import respond

    library, hi = installed(name), [{"role": "user", "content": "Hi"}]
    http = installed("httpx2")

    def answer(request: Any) -> Any:
        form, pieces = respond(request.url.path, {"model": "m"}, 100, 20)
        return http.Response(200, headers={"content-type": form}, content=b"".join(pieces))

    transport, url = http.MockTransport(answer), "http://127.0.0.1:9/v1"
    blocking, asynchronous = http.Client(transport=transport), http.AsyncClient(transport=transport)
    options = {"api_key": "dummy", "base_url": url}
    if name == "google.genai":
        given = {"base_url": url, "httpx_client": blocking, "httpx_async_client": asynchronous}
        client = metered(library.Client(api_key="dummy", http_options=given))
        calls = [one.models.generate_content for one in (client, client.aio)]
        request = {"contents": "Hi"}
    else:
        kind = {"openai": "OpenAI", "anthropic": "Anthropic"}[name]
        clients = [
            metered(getattr(library, kind)(http_client=blocking, **options)),
            metered(getattr(library, f"Async{kind}")(http_client=asynchronous, **options)),
        ]
        calls = [
            (one.chat.completions if name == "openai" else one.messages).create for one in clients
        ]
        request = {"messages": hi, "max_tokens": 99}
    agent = Agent()

    @agent.task(retry=Retry(1))
    async def ask(ctx: Context) -> None:
        await asyncio.to_thread(calls[0], model="m", **request)
        await calls[1](model="m", **request)

    async with LocalCluster() as cluster:
        cluster.work(agent)
        await (await ask.submit()).result()
        await cluster.advance(seconds=5)
        total = (await cluster.client.history.cost()).total
    assert (total.calls, total.input_tokens, total.output_tokens) == (2, 200, 40)


def test_a_bedrock_client_keeps_its_profile_and_connections() -> None:
    from coord.integrations.usage import metered

    anthropic = installed("anthropic")
    with installed("httpx2").Client() as http:
        options = {"aws_region": "eu-west-1", "aws_profile": "billing", "http_client": http}
        copy = metered(anthropic.AnthropicBedrock(**options))
        assert (copy.aws_profile, copy._client) == ("billing", http)


def private_names(source: str) -> Iterator[str]:
    """Yield the private attributes that a module reads."""
    for node in ast.walk(ast.parse(source)):
        match node:
            case ast.Attribute(_, name, ast.Load()) | ast.Call(
                ast.Name("getattr" | "hasattr"), [_, ast.Constant(str(name)), *_]
            ) if name.startswith("_") and not name.endswith("__"):
                yield name


def test_no_private_attribute_of_a_library_is_left_out() -> None:
    """This misses an attribute whose name coord also uses for one of its own."""
    assert set(private_names("a._b; getattr(a, '_c'); self._d = a.__e__")) == {"_b", "_c"}
    used, own = set(), set()
    for file in (*ROOT.glob("coord/**/*.py"), *ROOT.glob("agentnode/**/*.py")):
        source = file.read_text(encoding="utf-8")
        own.update(*DEFINITION.findall(source))
        if file.relative_to(ROOT).as_posix().startswith(SCANNED):
            used.update(private_names(source))
    assert used - own - STANDARD - PROBED == set()


def requirements(libraries: str, *, oldest: bool) -> Iterator[str]:
    project = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))["project"]
    extras = [one for extra in project["optional-dependencies"].values() for one in extra]
    declared = [*map(Requirement, (*project["dependencies"], *extras, *INDIRECT))]
    for name in libraries.split():
        first = next(one for one in declared if one.name == name)
        (floor,) = first.specifier
        # The resolver must not move to a later series to avoid a conflict.
        yield f"{first},=={floor.version}.*" if oldest else str(first)


@pytest.mark.long
@pytest.mark.timeout(1_800)
@pytest.mark.parametrize("age", ["oldest", "newest"])
@pytest.mark.parametrize("group", GROUPS)
def test_the_supported_versions(group: str, age: str, tmp_path: Path) -> None:
    """Needs a package index."""
    libraries, *tests = GROUPS[group]
    tests.append(f"{HERE}test_the_installed_libraries_have_their_hooks")
    python, report = tmp_path / "venv/bin/python", tmp_path / "report.xml"
    uv = [sys.executable, "-m", "uv"]
    tools = "pytest pytest-asyncio pytest-timeout hypothesis psutil time-machine"
    wanted = [*requirements(libraries, oldest=age == "oldest"), *requirements(tools, oldest=False)]
    subprocess.run([*uv, "venv", "--python", sys.executable, tmp_path / "venv"], check=True)
    resolution = "lowest-direct" if age == "oldest" else "highest"
    install = [*uv, "pip", "install", "--python", python, "--resolution", resolution]
    subprocess.run([*install, "--only-binary", "grpcio", "-e", ROOT, *wanted], check=True)
    environment = {name: one for name, one in os.environ.items() if name != "PYTHONPATH"}
    # Old versions use features that their own dependencies have since deprecated.
    options = ["-q", "--all", "-W", "ignore::DeprecationWarning", f"--junit-xml={report}"]
    subprocess.run(
        [python, "-m", "pytest", *options, *tests], cwd=ROOT, env=environment, check=True
    )
    assert ElementTree.parse(report).find(".//skipped") is None
