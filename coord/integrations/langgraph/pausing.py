"""Stops a graph whose task is paused.

Between two supersteps of the outermost graph, LangGraph's own drain does that. A drain does not
stop the queued nodes of a superstep, and in a subgraph it is an exception that the calling node may
catch. So those nodes wait in a callback instead, and the graph is cancelled once nothing else in it
runs. Either way, it later continues from its checkpoints."""

from __future__ import annotations

import asyncio
import concurrent.futures
import threading
from collections.abc import Mapping
from typing import Any, Final, NamedTuple

from langchain_core.callbacks import BaseCallbackHandler
from langgraph.errors import GraphDrained
from langgraph.runtime import RunControl

from agentnode import AsyncTaskContext
from agentnode.handler.adapters import current_step, should_end_for_pause

_POLL_S: Final = 0.25


class GraphPausedError(Exception):
    """The graph has stopped for a pause."""


class _OpenRun(NamedTuple):
    """`node` and `graph` are the checkpoint namespaces of the innermost ones around it."""

    parent: object = None
    node: str = ""
    graph: str = ""
    is_node: bool = False  # or a task of the functional API


class PauseGate:
    """Encloses one invocation of a graph, which must get `callbacks` and `control`, and raises
    GraphPausedError. A *run* is LangChain's term for a call of a graph, node, tool or model."""

    def __init__(self, ctx: AsyncTaskContext, saver: Any, thread: str) -> None:
        self._ctx, self._saver, self._thread = ctx, saver, thread
        self._turn, self._task = current_step(), asyncio.current_task()
        self.loop = asyncio.get_running_loop()
        self._lock = threading.Lock()  # plain nodes report their runs from threads
        self._runs: dict[object, _OpenRun] = {}
        self._children: dict[object, set[object]] = {}
        self._waiting: dict[object, asyncio.Future[None]] = {}
        self._timer: asyncio.TimerHandle | None = None
        self._was_idle = self._has_cancelled = self._is_closed = False

    @property
    def callbacks(self) -> list[Any]:
        return [_Runs(self), _AsyncNodes(self)]

    @property
    def control(self) -> Any:
        return _Drain(self)

    def __enter__(self) -> PauseGate:
        return self

    def __exit__(self, kind: object, error: BaseException | None, _: object) -> None:
        assert self._task is not None
        self._is_closed = True
        if self._timer is not None:
            self._timer.cancel()
        for one in self._waiting.values():
            one.cancel()
        is_own = self._has_cancelled and not self._task.uncancel()
        if (is_own and isinstance(error, asyncio.CancelledError)) or (
            isinstance(error, GraphDrained) and error.reason == __name__
        ):
            raise GraphPausedError from None

    @property
    def applies(self) -> bool:
        """Whether the caller must start no node. A graph inside a node's step finishes with it."""
        return current_step() is self._turn and should_end_for_pause(self._ctx, self._turn)

    @property
    def is_between_supersteps(self) -> bool:
        return len(self._runs) == 1

    def begin(self, run: object, parent: object, details: Mapping[str, Any]) -> None:
        metadata, tags = details.get("metadata") or {}, details.get("tags") or ()
        outer = self._runs.get(parent, _OpenRun())
        node, graph = metadata.get("langgraph_checkpoint_ns", outer.node), outer.graph
        if any(tag.startswith("graph:step:") for tag in tags):
            graph = node.rpartition("|")[0]
        is_in_thread = str(metadata.get("thread_id", self._thread)) == self._thread
        with self._lock:
            self._runs[run] = _OpenRun(parent, node, graph, is_in_thread and node != outer.node)
            self._was_idle = False
            self._children.setdefault(parent, set()).add(run)

    def end(self, run: object) -> None:
        """End the runs below it too, because a cancelled tool or model reports nothing."""
        with self._lock:
            self._children.get(self._runs.get(run, _OpenRun()).parent, set()).discard(run)
            ended, self._was_idle = [run], False
            while ended:
                self._runs.pop(one := ended.pop(), None)
                ended += self._children.pop(one, ())

    async def hold(self, run: object) -> None:
        """Keep a node from starting until the pause ends. A subgraph that has no checkpoint in this
        thread finishes instead, because it would have to start over."""
        found = self._runs.get(run, _OpenRun())
        where = {"configurable": {"thread_id": self._thread, "checkpoint_ns": found.graph}}
        if not found.is_node or (found.graph and await self._saver.aget_tuple(where) is None):
            return
        if self._is_closed:
            raise asyncio.CancelledError
        self._waiting[run] = self.loop.create_future()
        self._timer = self._timer or self.loop.call_later(_POLL_S, self._check)
        try:
            await self._waiting[run]
        finally:
            del self._waiting[run]

    def hold_thread(self, run: object) -> None:
        """Do the same as `hold`, in a thread."""
        try:
            asyncio.run_coroutine_threadsafe(self.hold(run), self._ctx._services.loop).result()
        except concurrent.futures.CancelledError:
            raise asyncio.CancelledError from None  # `except Exception` must not catch it

    def _check(self) -> None:
        """The graph must be idle twice, since LangGraph saves a node's result after its run."""
        assert self._task is not None
        assert self._turn is not None
        if not should_end_for_pause(self._ctx, self._turn):
            self._timer, self._was_idle = None, False
            for one in self._waiting.values():
                if not one.done():
                    one.set_result(None)
            return
        with self._lock:
            leaves = {run for run in self._runs if not self._children.get(run)}
            is_idle = bool(leaves) and leaves <= self._waiting.keys() and not self._turn.open_calls
            must_stop, self._was_idle = is_idle and self._was_idle, is_idle
        if must_stop:
            self._has_cancelled = self._task.cancel()
        else:
            self._timer = self.loop.call_later(_POLL_S, self._check)


class _Drain(RunControl):
    def __init__(self, gate: PauseGate) -> None:
        super().__init__()
        self._gate = gate

    @property
    def drain_requested(self) -> bool:
        if self._gate.is_between_supersteps and self._gate.applies:
            self.request_drain(__name__)
        return bool(super().drain_requested)


def _running_loop() -> asyncio.AbstractEventLoop | None:
    try:
        return asyncio.get_running_loop()
    except RuntimeError:
        return None


class _Runs(BaseCallbackHandler):
    """Reports all runs, and holds the nodes of a subgraph that a thread has invoked."""

    run_inline = raise_error = True

    def __init__(self, gate: PauseGate) -> None:
        self._gate = gate

    def on_chain_start(
        self, *_: Any, run_id: object, parent_run_id: object = None, **details: Any
    ) -> None:
        gate = self._gate
        gate.begin(run_id, parent_run_id, details)
        if gate.applies and _running_loop() is None:
            gate.hold_thread(run_id)

    def on_chain_end(self, *_: Any, run_id: object, **__: Any) -> None:
        self._gate.end(run_id)

    on_llm_start = on_chat_model_start = on_tool_start = on_retriever_start = on_chain_start
    on_llm_end = on_tool_end = on_retriever_end = on_chain_end
    on_chain_error = on_llm_error = on_tool_error = on_retriever_error = on_chain_end


class _AsyncNodes(BaseCallbackHandler):
    """Holds the nodes on the worker's event loop."""

    run_inline = raise_error = ignore_llm = ignore_chat_model = True

    def __init__(self, gate: PauseGate) -> None:
        self._gate = gate

    @property
    def ignore_chain(self) -> bool:
        return not (self._gate.applies and _running_loop() is self._gate.loop)

    async def on_chain_start(
        self, *_: Any, run_id: object, parent_run_id: object = None, **details: Any
    ) -> None:
        self._gate.begin(run_id, parent_run_id, details)  # handlers run in any order
        # For a blocking call on the worker's loop, LangChain runs this on another one.
        if _running_loop() is self._gate.loop:
            await self._gate.hold(run_id)
