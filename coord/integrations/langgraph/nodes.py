"""Tells a run which node of a graph makes a durable call."""

from __future__ import annotations

from collections import Counter
from collections.abc import Hashable

from langgraph._internal._constants import CONFIG_KEY_CHECKPOINTER, CONFIG_KEY_DURABILITY
from langgraph.config import get_config
from langgraph.runtime import get_runtime

from agentnode import AsyncTaskContext
from agentnode.handler.adapters import (
    Node,
    doubt,
    enclosing_steps,
    has_legacy_journal,
    portable,
    state_of,
)
from coord.integrations.agent_steps import digest


def current_node(ctx: AsyncTaskContext) -> Node | None:
    """Return the running node, if any. LangGraph derives the ID of its task from the checkpoint, so
    each round of a loop has another one, and a restarted node has the same."""
    try:
        found = getattr(get_runtime(), "execution_info", None)
    except RuntimeError:  # the caller is a callback of the whole graph, for example
        return None
    if found is None:
        return None
    given = get_config()["configurable"]
    if given.get(CONFIG_KEY_CHECKPOINTER) is None or given.get(CONFIG_KEY_DURABILITY) != "sync":
        doubt(
            ctx,
            "subgraph",
            "a node of a subgraph without checkpoints makes a durable call, which a restart could"
            " not recognize: remove the subgraph's `checkpointer=False` and `durability`, or use"
            " ctx.once",
        )
    return Node(found.task_id, (found.node_first_attempt_time, found.node_attempt))


def key_in_node(ctx: AsyncTaskContext, name: str, data: object) -> str | None:
    """Return the key that identifies a call within its node in a legacy journal."""
    if not has_legacy_journal(ctx) or (node := current_node(ctx)) is None:
        return None
    call = digest(portable(ascii(data)))
    counts: Counter[Hashable] = state_of(ctx).setdefault(f"{__name__}.calls", Counter())
    counts[counted := (enclosing_steps(), node, name, call)] += 1
    return f"{name}[{call}]#{counts[counted]}@{node.name}"
