"""The handles that `ctx.start` returns."""

from __future__ import annotations

import asyncio
import inspect
from collections.abc import AsyncGenerator, Callable, Coroutine, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from functools import partial
from typing import Any, Generic, ParamSpec, Protocol, TypeVar, cast

from agentnode.base.durations import Duration, to_ms
from agentnode.base.mistakes import not_a_function
from agentnode.base.outcome import describe
from agentnode.errors import PermanentError
from agentnode.handler.child_calls import ChildCall
from agentnode.handler.child_kinds import ChildKind, ChildTask, child_by_name
from agentnode.replay.calls.threads import OnLoop
from agentnode.replay.execution.branches import Origin
from agentnode.replay.execution.run import Run
from agentnode.replay.journal.lease_paths import is_workspace_path
from coord.client import TaskFailedError, TaskSpec

P = ParamSpec("P")
R = TypeVar("R")
R_co = TypeVar("R_co", covariant=True)


class Callee(Protocol[P, R_co]):
    """A task function or a workflow function."""

    def as_child(self, *args: P.args, **kwargs: P.kwargs) -> ChildKind[R_co]: ...


class ChildHandle(Generic[R]):
    """A handle to a child started by `ctx.start`. It is valid only in the run of the handler that
    obtained it."""

    def __init__(self, call: ChildCall[R]) -> None:
        self._call = call

    def __repr__(self) -> str:
        return f"ChildHandle({self.id!r})"

    @property
    def id(self) -> str:
        """The ID of the child task or workflow."""
        return self._call.ids[0]

    async def result(
        self, *, timeout_ms: Duration | None = None, keep_concurrency: bool = False
    ) -> R:
        """Wait for the child's result. The parent suspends while it waits, as in `ctx.wait`.

        Raises TaskFailedError or WorkflowFailedError if the child finishes without a result, and
        DeadlineError after `timeout_ms`. The child keeps running if this call times out or is
        cancelled.
        """
        return await self._call.result(to_ms(timeout_ms), keep_concurrency=keep_concurrency)

    async def cancel(self, reason: str = "") -> None:
        """Cancel the child if it has not finished."""
        await self._call.cancel(reason)


class BlockingChildHandle(Generic[R]):
    """The blocking version of `ChildHandle`, for synchronous handlers. Use it from one thread at a
    time."""

    def __init__(self, call: ChildCall[R]) -> None:
        self._handle = ChildHandle(call)

    def __repr__(self) -> str:
        return f"BlockingChildHandle({self.id!r})"

    @property
    def id(self) -> str:
        """The ID of the child task or workflow."""
        return self._handle.id

    def result(self, *, timeout_ms: Duration | None = None, keep_concurrency: bool = False) -> R:
        """Block until the child's result is available. See `ChildHandle.result`."""
        return blocking(
            self._handle.result(timeout_ms=timeout_ms, keep_concurrency=keep_concurrency)
        )

    def cancel(self, reason: str = "") -> None:
        """Cancel the child if it has not finished."""
        blocking(self._handle.cancel(reason))


def kind_of(
    function: Callee[..., R] | TaskSpec, args: Sequence[Any], kwargs: dict[str, Any]
) -> ChildKind[R]:
    """Return the call of a function as a child. Raises TypeError if it cannot be one."""
    if any(map(is_workspace_path, (*args, *kwargs.values()))):
        raise PermanentError(
            "a child cannot use a path in its parent's workspace, because it may run on another"
            " worker: pass the result of ctx.snapshot_files(root), and a relative path"
        )
    describe: Callable[[], ChildKind[R]]
    if isinstance(function, TaskSpec):
        describe = partial(child_by_name, function, args, kwargs)
    elif hasattr(function, "as_child"):
        describe = partial(function.as_child, *args, **kwargs)
    else:
        if asyncio.iscoroutine(function):
            raise not_a_function("call", function)
        raise TypeError(
            f"{getattr(function, '__name__', function)!r} is neither a task nor a workflow:"
            " decorate it with @agent.task(), or run it in the handler with ctx.step. For a task"
            " of another program, pass TaskSpec(QUEUE, type=NAME)"
        )
    kind: ChildKind[R] = replace(cast("Any", describe()), again=describe)
    return kind


async def start(run: Run, origin: Origin, kind: ChildKind[R]) -> ChildHandle[R]:
    """Start a child, and return its handle."""
    child = _child(run, kind, None)
    try:
        await child.start(origin)
    except asyncio.CancelledError:
        child.abandon()
        raise
    return ChildHandle(child)


async def call(run: Run, origin: Origin, kind: ChildKind[R]) -> R:
    """Start a child, and return its result."""
    child = _child(run, kind, None)
    child.make_locks_wait()
    try:
        await child.start(origin)
        return await child.result(None, keep_concurrency=False)
    except asyncio.CancelledError:
        child.abandon()
        raise


def start_blocking(run: Run, kind: ChildKind[R], on_loop: OnLoop) -> BlockingChildHandle[R]:
    """Start a child from a thread, and return its handle."""
    child = _child(run, kind, on_loop)
    blocking(child.start(run.origin()))
    return BlockingChildHandle(child)


def call_blocking(run: Run, kind: ChildKind[R], on_loop: OnLoop) -> R:
    """Start a child from a thread, and return its result."""
    child = _child(run, kind, on_loop)
    child.make_locks_wait()
    blocking(child.start(run.origin()))
    return BlockingChildHandle(child).result()


async def in_order_of_ending(
    handles: Sequence[ChildHandle[R]], timeout_ms: int | None
) -> AsyncGenerator[ChildHandle[R]]:
    """Yield each handle once its child has ended, in the same order in every run."""
    ended: asyncio.Queue[asyncio.Future[None]] = asyncio.Queue()
    waits: dict[asyncio.Future[None], ChildHandle[R]] = {
        asyncio.ensure_future(one._call.settle(timeout_ms)): one for one in handles
    }
    for wait in waits:
        wait.add_done_callback(ended.put_nowait)
    try:
        for _ in handles:
            wait = await ended.get()
            wait.result()
            yield waits[wait]
    finally:
        for wait in waits:
            if not wait.cancel() and not wait.cancelled():
                wait.exception()  # only the first one is raised


def _child(run: Run, kind: ChildKind[R], on_loop: OnLoop | None) -> ChildCall[R]:
    is_direct = run.held.claim.task_id == "local"
    return (_DirectCall if is_direct else ChildCall)(run, kind, on_loop)


class _DirectCall(ChildCall[R]):
    """The child of a function that was called without a cluster. It runs when it is started."""

    async def start(self, origin: Origin) -> None:
        self.ids.append("local")
        try:
            value = self.kind.run_here()
            if inspect.iscoroutine(value):
                value = await value if self._on_loop is None else _in_new_loop(value)
        except Exception as error:
            if not isinstance(self.kind, ChildTask):
                raise
            text = describe(error)
            self._failure = TaskFailedError(
                f"task local is dead: {text}", task_id="local", state="DEAD", last_error=text
            )
            self._failure.__cause__ = error
        else:
            self._value: R = value

    async def result(self, timeout_ms: int | None, *, keep_concurrency: bool) -> R:
        if self._failure is not None:
            raise self._failure
        return self._value

    async def settle(self, timeout_ms: int | None, *, keep_concurrency: bool = False) -> None:
        return

    async def cancel(self, reason: str) -> None:
        return

    def abandon(self) -> None:
        return


def _in_new_loop(work: Coroutine[Any, Any, R]) -> R:
    with ThreadPoolExecutor(1) as thread:  # this one may be running an event loop
        return thread.submit(asyncio.run, work).result()


def blocking(work: Coroutine[Any, Any, R]) -> R:
    """Run a coroutine whose calls block instead of yielding."""
    try:
        work.send(None)
    except StopIteration as end:
        found: R = end.value
        return found
    work.close()
    raise RuntimeError(
        "two threads are waiting for the same child: use its handle in only one thread"
    )
