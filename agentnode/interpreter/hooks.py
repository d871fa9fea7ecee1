"""The private names on which the SDK's guarantees depend, and the check that they still exist.

Neither Python nor the libraries have an upper version bound, and most renames would raise nothing.
`coord.integrations.internals` has the names without which an adapter cannot work at all."""

from __future__ import annotations

import inspect
import sys
from collections.abc import Iterator, Mapping
from dataclasses import field
from typing import Any, Final

from agentnode.interpreter.internals import Test, exists, has, is_intact, private, uses
from agentnode.interpreter.patches import wrap_default_factory
from agentnode.interpreter.timers import finds_nested_timeout


def _frame(name: str, *variables: str) -> Test:
    """A function's frames have this qualified name and these variables. A tracer may wrap it."""
    return lambda found: uses(name, *variables)(inspect.unwrap(found))


def _client(library: str, method: str) -> Test:
    """A test may have replaced the class with a double, which sends nothing."""
    return lambda found: hasattr(found, method) or found.__module__.split(".")[0] != library


def _keeps_check(create_autospec: Any) -> bool:
    return "_checksig_" in create_autospec(lambda: None).__globals__


def _makes(name: str) -> Test:
    return lambda found: f"{(kind := type(found())).__module__}.{kind.__name__}" == name


def _reveals_factories(make_dataclass: Any) -> bool:
    kind = make_dataclass("Probe", [("id", int, field(default_factory=int))], repr=False, eq=False)
    return wrap_default_factory(kind, "id", int, staticmethod) is not None


HOOKS: Final[Mapping[str, Mapping[str, Test]]] = {
    "a timeout around a durable call may not expire in a wait, or not be replayed": {
        "asyncio:Timeout": finds_nested_timeout,
        "asyncio:tasks._wait": _frame("_wait", "timeout", "timeout_handle", "waiter"),
        "contextlib:ExitStack": uses("_exit_callbacks"),
    },
    "a run whose tasks or threads are all waiting may be suspended too early or too late": {
        "asyncio:Task": uses("_fut_waiter"),
        "asyncio:tasks._GatheringFuture": lambda found: found.__name__ == "_GatheringFuture",
        "concurrent.futures.thread:_worker": _frame("_worker", "work_queue"),
        "threading:Condition.wait": _frame("Condition.wait", "timeout"),
    },
    "a replay may start the coroutines of as_completed in another order": {
        "asyncio:tasks.as_completed": _frame("as_completed", "fs"),
    },
    "a retry may misjudge whether the handler has caught a concurrent call's failure": {
        "asyncio:Task._log_traceback": exists,
        "concurrent.futures:Future": uses("_exception"),
        "concurrent.futures.thread:_WorkItem.run": _frame("_WorkItem.run", "self", "future"),
    },
    "a run may miss a step's change to its argument, which a replay then loses": {
        "asyncio:Future": uses("_callbacks"),
        "asyncio:futures._chain_future": _frame("_chain_future"),
        "asyncio:Queue": uses("_unfinished_tasks"),
        "hashlib:blake2b": _makes("_blake2.blake2b"),
        "hashlib:sha256": _makes("_hashlib.HASH"),
        "io:BytesIO": _makes("_io.BytesIO"),
        "queue:SimpleQueue": _makes("_queue.SimpleQueue"),
    },
    "a dataclass's generated ID or timestamp in a step's argument may park a replay": {
        "dataclasses:make_dataclass": _reveals_factories,
    },
    "a run may not notice that its threads make durable calls under one semaphore": {
        "threading:Semaphore": uses("_value"),
    },
    "runs may share the loop's default executor, and wait for each other's threads": {
        "asyncio:BaseEventLoop": uses("_default_executor"),
        "concurrent.futures.thread:ThreadPoolExecutor": uses("_thread_name_prefix"),
    },
    "a subprocess that a step has abandoned may block forever on a full pipe": {
        "asyncio:StreamReader": uses("_paused"),
    },
    "the worker may not identify the step that blocks its event loop": {
        "asyncio:Handle": has("_run", "_context"),
    },
    "a task may time out or lose its lease at a breakpoint": {
        "pdb:Pdb.interaction": exists,
        "pydevd:PyDB.do_wait_suspend": exists,
    },
    "calls to the cluster may time out under load": {
        "grpc:_cython.cygrpc.PollerCompletionQueue._handle_events": exists,
        "grpc:_cython.cygrpc._BoundEventLoop.read_socket": exists,
        "threading:Thread": uses("_target"),
    },
    "its model requests are not counted or limited, and a replay may repeat one outside a step": {
        f"{library}:{name}": _client(library, "_send_single_request")
        for library in ("httpx", "httpx2")
        for name in ("Client", "AsyncClient")
    },
    "a replay may repeat a model request that was made outside a step": {
        "aiohttp:ClientSession": _client("aiohttp", "_request"),
        "urllib3:HTTPConnectionPool": _client("urllib3", "urlopen"),
    },
    "a Bedrock request that has waited for five minutes may have an expired signature": {
        f"{library}:_base_client.{name}": uses("_prepare_request", "request")
        for library in ("anthropic", "openai")
        for name in ("SyncAPIClient", "AsyncAPIClient")
    },
    "a Gemini chat may silently lose the messages of replayed steps": {
        "google.genai:chats._BaseChat": uses("_comprehensive_history", "_curated_history"),
    },
    "metered may not record or charge the calls of a Gemini client": {
        "google.genai:_api_client.BaseApiClient": has("_request", "_async_request", "_use_aiohttp"),
        "google.genai:client.Client": uses("_api_client", "_interactions"),
    },
    "run_graph may not notice that a deploy has changed a tool": {
        "langgraph.prebuilt:ToolNode": uses("_tools_by_name"),
    },
    "a command of Deep Agents' local shell may outlive its step": {
        "deepagents.backends:local_shell.LocalShellBackend._execute": uses(
            "subprocess", "Popen", "_communicate", "_CommandTimeout"
        ),
        "deepagents.backends:protocol.SandboxBackendProtocol.aexecute": exists,
    },
    "an approval in Pydantic AI may not be tied to the tool calls that it was asked for": {
        "pydantic_ai:capabilities.HandleDeferredToolCalls": uses("partial", "_ask_with_token"),
        "pydantic_ai:external_events._OperationAsk": uses("inline"),
    },
    "locks and workspaces do not wait for the plain def tools of Pydantic AI": {
        "pydantic_ai:_utils.run_in_executor": uses("run_sync"),
        "pydantic_ai:_utils.run_sync": exists,
    },
    "a chat with an agent of Pydantic AI may fail": {
        "pydantic_ai:Agent": uses("_output_validators"),
        "pydantic_ai:capabilities.Hooks": uses("_registry"),
    },
    "Pydantic AI may fail to handle a replayed model error": {
        "pydantic_ai:_model_request_attempts._ATTEMPT_TIMING": (
            lambda found: found.startswith("_pydantic_ai_")
        ),
    },
    "a transaction step may not notice that SQLite is in autocommit mode": {
        "aiosqlite:Connection._conn": exists,
    },
    "an autospec mock of a step may lose its name and return type": {
        "unittest.mock:_check_signature": uses("_mock_check_sig"),
        "unittest.mock:create_autospec": _keeps_check,
    },
    "open streams may delay the web server's shutdown": {
        "uvicorn.server:Server": uses("servers", "server_state"),
        "hypercorn.asyncio:run.worker_serve": _frame("worker_serve", "servers"),
    },
}
"""By the consequence of a loss, each `MODULE:NAME` with a test of its value. A name is checked once
the application has imported its module."""

_unchecked: Final = {name.partition(":")[0] for names in HOOKS.values() for name in names}


def new_losses() -> Iterator[str]:
    """Check the modules that were loaded since the last call, and yield a warning for each
    guarantee that is affected."""
    loaded = {one for one in tuple(_unchecked) if one in sys.modules and _is_complete(one)}
    _unchecked.difference_update(loaded)
    for consequence, names in HOOKS.items() if loaded else ():
        due = (one for one in names if one.partition(":")[0] in loaded)
        if lost := [one.replace(":", ".") for one in due if not is_intact(one, names[one])]:
            package = lost[0].partition(".")[0]
            owner = "Python" if package in sys.stdlib_module_names else "the library"
            yield (
                f"the internals of {', '.join(lost)} have changed, so {consequence}. Upgrade coord,"
                f" or return to an earlier version of {owner}"
            )


def _is_complete(module: str) -> bool:
    """Return False for a test double, and while another thread is still importing the module."""
    spec = getattr(sys.modules.get(module), "__spec__", None)
    return spec is not None and not private(spec, "_initializing")
