"""What the adapters rely on in their frameworks beyond the public API.

The frameworks have no upper version bound, so this is checked whenever an adapter is imported.
Most of these changes would not raise by themselves: a check in the adapter would silently stop
working, such as the one that keeps an approval from answering another question."""

from __future__ import annotations

import inspect
from collections.abc import Callable, Mapping
from pkgutil import resolve_name
from typing import Any, Final

Test = Callable[[Any], bool]


def _exists(found: Any) -> bool:
    return True


def _equals(value: str) -> Test:
    return lambda found: bool(found == value)


def _has(*names: str) -> Test:
    return lambda found: all(hasattr(found, name) for name in names)


def _accepts(*args: Any, **options: Any) -> Test:
    """`bind` raises TypeError if the signature has changed."""
    return lambda found: inspect.signature(found).bind(*args, **options) is not None


def _uses(*names: str) -> Test:
    """The function's code has these local variables or attributes."""

    def test(found: Any) -> bool:
        code = found.__code__
        return {*code.co_varnames, *code.co_cellvars, *code.co_names} >= set(names)

    return test


INTERNALS: Final[Mapping[str, Mapping[str, Test]]] = {
    "langgraph": {
        "langgraph._internal._constants:CONFIG_KEY_CHECKPOINTER": _exists,
        "langgraph._internal._constants:CONFIG_KEY_DURABILITY": _exists,
        "langgraph._internal._constants:CONFIG_KEY_REPLAY_STATE": _equals("__pregel_replay_state"),
        "langgraph._internal._constants:CONFIG_KEY_SEND": _exists,
        "langgraph._internal._constants:RESUME": _exists,
        "langgraph._internal._serde:build_serde_allowlist": _accepts(channels={}),
        "langgraph.checkpoint.serde._msgpack:SAFE_MSGPACK_TYPES": _exists,
        "langgraph.checkpoint.serde.types:_DeltaSnapshot": inspect.isclass,
        "langgraph.pregel._task_status:CONTROL_WRITES": _exists,
        "langgraph.pregel._task_status:TaskStatus": _has("finished", "pending_interrupts"),
        "langgraph.pregel._task_status:read_task_statuses": _accepts([]),
        "langgraph.types:_interrupt_id": _accepts("", 0),
        "langgraph.types:interrupt": _uses("conf", "idx", "value", "resume"),
    },
    "pydantic-ai": {
        "pydantic_ai:Agent.__init__": _uses(
            "_instructions", "_system_prompts", "_output_validators"
        ),
        "pydantic_ai:Agent._prepare_run": _uses(
            "instructions",
            "deferred_tool_results",
            "model_settings",
            "output_type",
            "user_id",
            "resolved_run_id",
        ),
        "pydantic_ai:_utils": _exists,
        "pydantic_ai.workspaces:_host": _exists,
        "pydantic_ai._utils:run_in_executor": _uses("run_sync"),
        "pydantic_ai.workspaces:LocalWorkspaceBackend.run": _uses("_run"),
        "pydantic_ai.workspaces:LocalWorkspaceBackend._run": _uses(
            *("shell", "env", "timeout", "cwd", "_env", "_check_command_form", "_start_dir"),
            *("_program_error_result", "_wait_and_collect_output", "_raise_command_timeout"),
        ),
        "pydantic_ai.workspaces:_host._MAX_CAPTURE_BYTES": _exists,
        "pydantic_ai.workspaces:_host._OUTPUT_DRAIN_GRACE": _exists,
    },
    "openai-agents": {
        "agents.tool:_DEFAULT_FAILURE_HANDLED_ATTR": _equals(
            "_function_tool_default_failure_handled"
        ),
    },
    "dask": {"distributed.deploy:Cluster.adapt": _uses("_adaptive")},
    "a2a": {
        "a2a.server.cluster:TaskVersion.__init__": _uses("_value"),
        "a2a.server.request_handlers:DefaultRequestHandler.__init__": _uses(
            "_active_task_registry"
        ),
    },
}
"""By extra, each name as `MODULE:NAME` with a test of its value."""


def check_internals(extra: str) -> None:
    """Raise ImportError if a name that an adapter relies on is missing or has changed."""
    for name, test in INTERNALS.get(extra, {}).items():
        try:
            is_unchanged = test(resolve_name(name))
        except (AttributeError, TypeError):
            is_unchanged = False
        if not is_unchanged:
            raise ImportError(f"its internal {name.replace(':', '.')} is missing or has changed")
