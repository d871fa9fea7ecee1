"""Keeps a graph's checkpoints from getting ahead of the files in `ctx.workspace`.

A turn of a graph is one step, whose own changes would be recorded only when it ends, long after the
checkpoints that depend on them. So nodes may use the files only in inner steps."""

from __future__ import annotations

import copy
import json
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from typing import Any, Final

from agentnode import AsyncTaskContext, FileSnapshot, PermanentError
from agentnode.handler.adapters import (
    Opened,
    adopt,
    files_of,
    open_workspaces,
    record_commands,
    state_of,
    warn_once,
)
from coord.client import NotFoundError, TaskState
from coord.client.files.commits import commits_in, left_by_graph
from coord.integrations.langgraph.nodes import key_in_node

# In the metadata of a checkpoint: its task, its run, and three trees of each workspace: when it was
# loaded, before the task's first graph, and at the checkpoint.
_FILES: Final = "coord_files"
_IN_A_NODE: Final = (
    "a node or tool of the graph uses {paths} in the workspace outside a step, so the files would"
    " not match the graph's checkpoint after a crash. Make it an `async def` that uses them in"
    " current_context().step(...). For Deep Agents, pass backend=durable_backend(backend), from"
    " coord.integrations.langgraph"
)
_MISSING: Final = (
    "thread {thread!r} remembers changes to files that the workspace does not have, because task"
    " {task} did not save them or has taken them back"
)
_START_OVER: Final = (
    ". Use a new thread_id, or delete the thread with CoordSaver.delete_thread and retry this task"
)
_NAME_IT: Final = ". To keep files for later runs, give the workspace a name: ctx.workspace(name)"


def guard_files(ctx: AsyncTaskContext, graph: Any, run_id: str) -> Any:
    """Leave the files to the inner steps of the running turn. Returns a copy of the graph that
    saves nothing once a node has changed them in any other way, such as through a C library."""
    files, blocks = files_of(ctx), open_workspaces()
    if files is None:
        return graph
    files.hand_over(_IN_A_NODE)
    record_commands(partial(key_in_node, ctx, "exec"))
    inner, before = graph.checkpointer, _trees_before(ctx)

    async def aput(config: Any, checkpoint: Any, metadata: Any, versions: Any) -> Any:
        trees = await files.unchanged_trees(_IN_A_NODE)
        if noted := {o.name: [o.loaded, before.get(o.name), trees.get(o.name)] for o in blocks}:
            metadata = {**metadata, _FILES: json.dumps([ctx.task_id, run_id, noted])}
        return await inner.aput(config, checkpoint, metadata, versions)

    async def aput_writes(config: Any, writes: Any, task_id: str, task_path: str = "") -> None:
        """LangGraph passes `task_path`, which orders the writes, only if the signature has it."""
        await files.unchanged_trees(_IN_A_NODE)
        await inner.aput_writes(config, writes, task_id, task_path)

    saver = copy.copy(inner)
    saver.aput, saver.aput_writes = aput, aput_writes
    return graph.copy({"checkpointer": saver})


async def continue_files(
    ctx: AsyncTaskContext, read_latest: Callable[[], Awaitable[Any]], run_id: str
) -> None:
    """Before a run on an existing thread, give the workspaces the changes that it remembers. A task
    that fails or is cancelled leaves its checkpoints, but does not save a named workspace. Raises
    PermanentError if the changes are lost."""
    runs: set[str] = state_of(ctx).setdefault(__name__, set())

    async def find(block: Opened) -> FileSnapshot | None:
        latest = await read_latest()
        if latest is None or _FILES not in latest.metadata:
            return None
        task, run, trees = json.loads(latest.metadata[_FILES])
        loaded, before, last = trees.get(block.name, (None, None, None))
        if run in runs or loaded != block.loaded:  # the workspace has been saved since
            return None
        text = _MISSING.format(thread=latest.config["configurable"]["thread_id"], task=task)
        if block.name and task != ctx.task_id:
            with suppress(NotFoundError):  # the task has been purged
                if (await ctx.client.tasks.get(task)).state is not TaskState.COMPLETED:
                    tree = await _unsaved(ctx, task, block.name, last)
                    return None if tree == loaded else FileSnapshot(task, tree)
                if last not in (loaded, before):  # its handler chose to discard the changes
                    warn_once(ctx, "thread files", text)
                return None
        if last not in (loaded, before):
            raise PermanentError(text + _START_OVER + ("" if block.name else _NAME_IT))
        return None

    for block in open_workspaces():
        _trees_before(ctx).setdefault(block.name, await adopt(ctx, block, partial(find, block)))
    runs.add(run_id)


def _trees_before(ctx: AsyncTaskContext) -> dict[str, str]:
    """Return the tree of each workspace before the handler's first graph on a named thread."""
    trees: dict[str, str] = state_of(ctx).setdefault(_FILES, {})
    return trees


async def _unsaved(ctx: AsyncTaskContext, task: str, name: str, last: str) -> str:
    """Return the tree that the graph of a task has left, which may be later than the `last` one
    of its checkpoint."""
    entries = await ctx.client.journal.read(task, omit_large=True)
    since = max((one.number for one in commits_in(entries) if one.tree == last), default=0)
    later = [one for one in left_by_graph(entries) if one.workspace == name and one.number >= since]
    return later[-1].tree if later else last
