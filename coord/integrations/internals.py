"""What the adapters rely on in their frameworks beyond the public API.

The frameworks have no upper version bound, so this is checked whenever an adapter is imported.
Most of these changes would not raise by themselves: a check in the adapter would silently stop
working, such as the one that keeps an approval from answering another question. A name whose
loss only weakens one guarantee belongs in `agentnode.interpreter.hooks`."""

from __future__ import annotations

import inspect
from collections.abc import Mapping
from importlib import import_module
from typing import Any, Final

from agentnode.interpreter.internals import Test, exists, has, is_intact, uses


def _equals(value: str) -> Test:
    return lambda found: bool(found == value)


def _accepts(*args: Any, **options: Any) -> Test:
    """`bind` raises TypeError if the signature has changed."""
    return lambda found: inspect.signature(found).bind(*args, **options) is not None


INTERNALS: Final[Mapping[str, Mapping[str, Test]]] = {
    "langgraph": {
        "langgraph._internal._constants:CONFIG_KEY_CHECKPOINTER": exists,
        "langgraph._internal._constants:CONFIG_KEY_DURABILITY": exists,
        "langgraph._internal._constants:CONFIG_KEY_REPLAY_STATE": _equals("__pregel_replay_state"),
        "langgraph._internal._constants:CONFIG_KEY_SEND": exists,
        "langgraph._internal._constants:RESUME": exists,
        "langgraph._internal._serde:build_serde_allowlist": _accepts(channels={}),
        "langgraph.checkpoint.serde._msgpack:SAFE_MSGPACK_TYPES": exists,
        "langgraph.checkpoint.serde.types:_DeltaSnapshot": inspect.isclass,
        "langgraph.pregel._task_status:CONTROL_WRITES": exists,
        "langgraph.pregel._task_status:TaskStatus": has("finished", "pending_interrupts"),
        "langgraph.pregel._task_status:read_task_statuses": _accepts([]),
        "langgraph.types:_interrupt_id": _accepts("", 0),
        "langgraph.types:interrupt": uses("conf", "idx", "value", "resume"),
    },
    "pydantic-ai": {
        "pydantic_ai:Agent.__init__": uses("_instructions", "_system_prompts"),
        "pydantic_ai:Agent._prepare_run": uses(
            "instructions",
            "deferred_tool_results",
            "model_settings",
            "output_type",
            "user_id",
            "resolved_run_id",
        ),
        "pydantic_ai:AgentRunResult": uses("_state"),
        "pydantic_ai.capabilities:ModelFallback._advance": uses("_remaining", "_already_attempted"),
    },
    "pydantic-ai:CoordWorkspace": {
        "pydantic_ai.workspaces:_host": has("_check_command_form", "_raise_command_timeout"),
        "pydantic_ai.workspaces:protocol.validate_timeout": exists,
        "pydantic_ai.workspaces:LocalWorkspaceBackend.run": uses("_run"),
        "pydantic_ai.workspaces:LocalWorkspaceBackend._run": uses(
            *("shell", "env", "timeout", "cwd", "_env", "_check_command_form", "_start_dir"),
            *("_program_error_result", "_wait_and_collect_output", "_raise_command_timeout"),
        ),
        "pydantic_ai.workspaces:_host._MAX_CAPTURE_BYTES": exists,
        "pydantic_ai.workspaces:_host._OUTPUT_DRAIN_GRACE": exists,
    },
    "openai-agents": {
        "agents.tool:_DEFAULT_FAILURE_HANDLED_ATTR": _equals(
            "_function_tool_default_failure_handled"
        ),
    },
    "dask": {"distributed.deploy:Cluster.adapt": uses("_adaptive")},
    "a2a": {
        "a2a.server.cluster:TaskVersion.__init__": uses("_value"),
        "a2a.server.request_handlers:DefaultRequestHandler.__init__": uses("_active_task_registry"),
    },
}
"""By extra, or by `EXTRA:FEATURE`, each name as `MODULE:NAME` with a test of its value."""


def check_internals(extra: str) -> None:
    """Raise ImportError if a name that an adapter relies on is missing or has changed."""
    for name, test in INTERNALS.get(extra, {}).items():
        import_module(name.partition(":")[0])  # its error may name a missing dependency
        if not is_intact(name, test):
            raise ImportError(f"its internal {name.replace(':', '.')} is missing or has changed")
