"""The context of a handler: what it can ask and report while it runs.

There are two forms with the same names. `TaskContext` is for functions that run in a thread; its
calls block the thread, never the event loop. `AsyncTaskContext` is for coroutines; they await what
needs the cluster.
"""

from __future__ import annotations

import asyncio
import concurrent.futures
import json
import os
from collections.abc import (
    AsyncIterator,
    Awaitable,
    Callable,
    Coroutine,
    Iterable,
    Iterator,
    Mapping,
    Sequence,
)
from contextlib import asynccontextmanager, contextmanager, suppress
from functools import cached_property
from typing import Any, ParamSpec, TypeVar, Unpack, overload

import structlog

from agentnode import child_handles, limit_use
from agentnode.charging import warn_uncounted
from agentnode.child_handles import BlockingChildHandle, Callee, ChildHandle
from agentnode.children import Children
from agentnode.durations import Duration
from agentnode.errors import TaskCancelledError
from agentnode.held import HeldTask
from agentnode.ports import Gang, Handover
from agentnode.prerequisites import Prerequisites
from agentnode.replay import signals as waiting
from agentnode.replay.branches import Origin
from agentnode.replay.calls import effect_of, step_of
from agentnode.replay.coroutines import DurableCall, returns_coroutine
from agentnode.replay.events import Event, SleepOptions, WaitOptions
from agentnode.replay.run import Run
from agentnode.replay.scope import current_step
from agentnode.replay.threads import BlockingCall
from agentnode.services import ContextServices as ContextServices  # noqa: PLC0414
from agentnode.services import confirm
from agentnode.shared_client import SharedBlockingClient, SharedClient
from agentnode.spending import knows_its_step
from coord import clock
from coord.client import Client
from coord.client.shielding import shielded
from coord.client.sync import Client as BlockingClient
from coord.pb.workflow_pb2 import Commit

MAX_CHECKPOINT_BYTES = 1_048_576

_P = ParamSpec("_P")
_T = TypeVar("_T")


class BaseContext:
    """One attempt at one task. Attributes can be read from any thread."""

    def __init__(self, held: HeldTask, services: ContextServices, run: Run | None = None) -> None:
        claim = held.claim
        self._held = held
        self._services = services
        self._process = os.getpid()
        self._run = run or Run(held, services)
        knows_its_step.set(True)
        self._children = Children(claim.workflow)
        self.task_id: str = claim.task_id
        # The workflow that this task is a node of; None outside workflows.
        self.workflow_id: str | None = held.workflow_id
        self.queue: str = claim.queue
        self.type: str = claim.type
        self.priority: int = claim.priority
        self.labels: Mapping[str, str] = dict(claim.labels)
        # 1 for the first attempt.
        self.attempt: int = claim.attempt
        self.max_attempts: int = claim.max_attempts
        # Its place among the tasks that have begun together with it, if it was submitted so.
        self.gang: Gang | None = claim.gang
        # Pass it to outside systems that can refuse an older holder: it only ever grows.
        self.fencing_token: int = claim.fencing_token
        # Who had the task before, why that ended, and what it left; None in the first attempt.
        self.handover: Handover | None = claim.handover

    @cached_property
    def logger(self) -> Any:
        """A logger of structlog that names the task, its workflow and the attempt."""
        return structlog.get_logger("agentnode.task").bind(**self._held.log_fields)

    @property
    def checkpoint(self) -> bytes:
        """The checkpoint of the last attempt that saved one; b"" if none did."""
        return self._held.claim.checkpoint

    def checkpoint_json(self, default: Any = None) -> Any:
        """Return the checkpoint decoded from JSON, or `default` if there is none."""
        return json.loads(self.checkpoint) if self.checkpoint else default

    def save_checkpoint(self, value: Any) -> None:
        """Leave a checkpoint for the next attempt: bytes as they are, anything else as JSON.

        The call returns at once. The newest checkpoint goes out with the next heartbeat, after
        about a second at most, and in any case before a failure is reported or the task is given
        back. `flush` waits until it is durable. A value above 1 MiB, NaN and Infinity raise
        ValueError; a value that is not JSON raises TypeError."""
        if isinstance(value, bytes):
            data = memoryview(value).tobytes()
        else:
            data = json.dumps(value, allow_nan=False).encode()
        if len(data) > MAX_CHECKPOINT_BYTES:
            raise ValueError(
                f"a checkpoint has at most {MAX_CHECKPOINT_BYTES} bytes, not {len(data)}"
            )
        self._held.report(checkpoint=data)
        self._tell()

    def report_progress(self, fraction: float) -> None:
        """Report how far the handler is, from 0.0 to 1.0. A report also shows that the handler
        makes progress at all."""
        if not 0 <= fraction <= 1:
            raise ValueError(f"progress goes from 0 to 1, not {fraction}")
        self._held.report(progress=round(fraction * 1000))
        self._tell()

    def emit(self, chunk: Any) -> None:
        """Show a part of the result to those who follow the task: text and bytes as they are,
        anything else as JSON.

        The call returns at once, and nothing is stored: the result alone counts. A chunk above 64
        KiB, NaN and Infinity raise ValueError; a chunk that is not JSON raises TypeError. Raises
        TaskCancelledError if this attempt was given up."""
        self._check_process()
        self.check_cancelled()
        self._services.output.emit(self._held.claim, chunk)

    def spawn(self, function: Callable[..., Any], *args: Any, **kwargs: Any) -> Any:
        """Add a task, or a workflow, to the workflow of this one: `found = ctx.spawn(search,
        "raft")`. It begins when this task has committed its result. Return its node, which other
        nodes can use.

        A function that is no task is called, and can add several nodes, as one with
        `@agent.workflow()` does. What comes after this task waits for all that it adds."""
        self.check_cancelled()
        return self._children.spawn(function, args, kwargs)

    def committed(self, result: object) -> tuple[object, Commit | None]:
        """Return the value of a result, and what goes to other tasks of the workflow."""
        return self._children.committed(result)

    @property
    def prerequisites(self) -> Prerequisites:
        """What the cluster has to know before it takes what the handler has added."""
        return self._children.prerequisites

    def charge(self, limit: str, amount: int) -> None:
        """Charge the budget of a limit for something that the handler has spent. The call returns
        immediately, and the charge counts however the task ends.

        A charge inside a step counts each time the step runs. One outside steps counts once for
        each attempt, although the handler may restart. Charges replace the cost that the task was
        submitted with, or that of an enclosing `limit` block. If no such budget applies, the worker
        logs a warning."""
        if isinstance(amount, bool) or not isinstance(amount, int):
            raise TypeError(f"amount must be an integer, not {type(amount).__name__}")
        if amount < 0:
            raise ValueError(f"amount must be 0 or more, not {amount}")
        self._check_process()
        in_step = current_step() is not None or (self._run.has_calls and not knows_its_step.get())
        if not self._held.spending.add(limit, amount, in_step=in_step):
            warn_uncounted(self._held, str(limit))
            return
        limit_use.note_charge(self._held, limit)
        with suppress(TaskCancelledError):
            self._tell()

    @property
    def draining(self) -> bool:
        """True once the worker has been asked to leave. A long handler may then save a checkpoint
        and stop."""
        return self._services.draining()

    @property
    def cancelling(self) -> bool:
        """True once the workflow of this task is being stopped. The handler may go on for
        `grace_left_ms`, and what it returns within that time still counts. Then it is cancelled. A
        long handler looks here, and returns what it has, or raises TaskCancelledError."""
        return self._held.ends_at is not None

    @property
    def grace_left_ms(self) -> int | None:
        """For how long the handler may still go on if it is `cancelling`; otherwise None."""
        ends_at = self._held.ends_at
        return None if ends_at is None else max(0, round((ends_at - clock.now_s()) * 1000))

    @property
    def is_cancelled(self) -> bool:
        """True once this attempt was given up: nothing that it does will be committed.

        The property also looks at the clock, so a process that was suspended knows it before its
        event loop does."""
        return self._held.is_cancelled

    def check_cancelled(self) -> None:
        """Raise TaskCancelledError if this attempt was given up."""
        self._held.check_cancelled()

    def _check_process(self) -> None:
        if os.getpid() != self._process:
            raise RuntimeError(
                "the context of a task works in the process of its handler only, not in one that"
                " was forked from it"
            )

    def _tell(self) -> None:
        self._check_process()
        try:
            self._services.loop.call_soon_threadsafe(self._services.leases.reported, self._held)
        except RuntimeError:
            # The worker is gone and its event loop is closed. Only a thread that was left over gets
            # here.
            raise TaskCancelledError("the worker has ended") from None

    async def _credential(self, roles: Iterable[str]) -> str:
        wanted = [roles] if isinstance(roles, str) else list(roles)
        return (await self._services.auth.create_task_token(self._held.claim, roles=wanted)).text

    async def _confirm(self) -> None:
        await confirm(self._held, self._services)


class TaskContext(BaseContext):
    """The context of a handler that runs in a thread. Use it from that thread, or from threads that
    it starts."""

    @cached_property
    def client(self) -> BlockingClient:
        """The worker's client, in its blocking form. Its calls are not recorded, so they run again
        when the handler restarts, unless they are inside a step."""
        services = self._services
        return SharedBlockingClient(services.client(), services.loop, services.loop_thread)

    @property
    def cancelled(self) -> Any:
        """A threading.Event that is set when the attempt is given up. A handler can `wait` on it
        instead of sleeping."""
        return self._held.cancelled

    def flush(self) -> None:
        """Block until what was saved and reported so far is durable.

        Raises TaskCancelledError if the attempt has been given up."""
        self._on_loop(self._confirm())

    def credential(self, roles: Iterable[str] = ()) -> str:
        """Return a new token for what the handler starts or calls: `COORD_TOKEN` of a program, or
        `Client(token=...)`. It is valid only while this attempt has the task.

        It stands for the user of the worker. With `roles`, it may do only what these allow as well.
        In a cluster that is not secured, it is empty, which means no token."""
        self.check_cancelled()
        return self._on_loop(self._credential(roles))

    def step(
        self, function: Callable[..., _T], *args: Any, key: str | None = None, **kwargs: Any
    ) -> _T:
        """Call `function(*args, **kwargs)`, and record its outcome in the journal of the task. When
        the handler restarts, on any worker, the step returns that outcome without calling it.

        The outcome is bytes or JSON, and has the type of the function's return annotation. An
        exception that the handler catches is replayed too. A step is identified by the function's
        name, its arguments and a count. Pass a `key` if the arguments are not plain data, or to get
        one outcome however often the step is called. Raises StepRunningError if another thread is
        running the same step, and ReplayError if the handler has taken another path than before."""
        self._check_process()
        origin = self._run.origin()
        call = step_of(function, args, kwargs, key, origin.inside)
        value: _T = BlockingCall(self._run, call, origin, self._on_loop).step()
        return value

    @overload
    def once(self, name: str, act: Callable[[], _T], *, repeatable: bool = False) -> _T: ...
    @overload
    def once(
        self,
        act: Callable[..., _T],
        /,
        *args: Any,
        key: str,
        repeatable: bool = False,
        **kwargs: Any,
    ) -> _T: ...
    def once(  # type: ignore[misc]  # `name` and `act` may arrive in `kwargs`
        self,
        act: Any = None,
        /,
        *args: Any,
        key: str | None = None,
        repeatable: bool = False,
        **kwargs: Any,
    ) -> Any:
        """Call a function at most once for this task, over all its attempts, and return its
        outcome: `ctx.once(refund, order, key=order.id)`. The key distinguishes the effects of one
        task. `ctx.once(key, act)` does the same with a function that has no arguments.

        The outcome is recorded as that of a step, and a repeat returns it without acting. If an
        earlier attempt began and never finished, the call raises UnfinishedSideEffectError, or acts
        again if `repeatable`. An exception from the function leaves the effect unfinished, except
        SideEffectNotDoneError, which takes the announcement back."""
        self._check_process()
        call = effect_of(act, args, kwargs, key)
        return BlockingCall(self._run, call, self._run.origin(), self._on_loop).once(repeatable)

    @overload
    def wait(self, signal: str, *, returns: type[_T], **options: Unpack[WaitOptions]) -> _T: ...
    @overload
    def wait(self, signal: str, **options: Unpack[WaitOptions]) -> Any: ...
    def wait(self, signal: str, *, returns: Any = Any, **options: Unpack[WaitOptions]) -> Any:
        """Wait for a signal (`client.tasks.signal`, `coord task signal`), and return its value.

        A signal that arrived earlier is returned immediately. Otherwise the task suspends once no
        step is running, and occupies no worker. When the signal arrives, the handler restarts from
        its top, on any worker, and this call returns. So code around steps runs again.

        `returns` is the type of the value: plain JSON by default, or bytes, a dataclass, a pydantic
        model. Raises WaitTimeoutError after `timeout_ms`; 0 only checks for a signal. A wait is
        identified by the names of its signals and a count, or by its `key`. With
        `keep_concurrency`, no other task gets the concurrency key of this one meanwhile. Raises
        RuntimeError inside a step or an effect."""
        return self.wait_any(signal, returns=returns, **options).value

    def wait_any(self, *signals: str, returns: Any = Any, **options: Unpack[WaitOptions]) -> Event:
        """Wait for the first of several signals, and return it as (name, value); see `wait`."""
        return self._wait(signals, returns, options)

    def sleep(self, duration_ms: Duration, **options: Unpack[SleepOptions]) -> None:
        """Wait for a time, as `wait` does for a signal. The first call fixes the deadline, and a
        duration of zero or less returns immediately. For less than a few seconds, `time.sleep` is
        cheaper."""
        all_options: WaitOptions = {**options, "timeout_ms": duration_ms}
        self._on_loop(waiting.sleep(self._run, self._run.origin(), all_options))

    def _wait(self, signals: Sequence[str], returns: Any, options: WaitOptions) -> Event:
        origin = self._run.origin()
        return self._on_loop(waiting.next_event(self._run, origin, signals, returns, options))

    def call(self, function: Callee[_P, _T], /, *args: _P.args, **kwargs: _P.kwargs) -> _T:
        """Run a task or a workflow as a child, and return its result: `ctx.call(pay, order)`.

        The child is created once, however often the handler restarts. This task suspends while it
        waits, as in `wait`, and the child is cancelled if this task is. Raises TaskFailedError or
        WorkflowFailedError if the child ends without a result."""
        return self.start(function, *args, **kwargs).result()

    def start(
        self, function: Callee[_P, _T], /, *args: _P.args, **kwargs: _P.kwargs
    ) -> BlockingChildHandle[_T]:
        """Start a child as `call` does, and return its handle without waiting for it."""
        self._check_process()
        kind = child_handles.kind_of(function, args, kwargs)
        return child_handles.start_blocking(self._run, kind, self._on_loop)

    @contextmanager
    def limit(self, name: str, cost: int = 1) -> Iterator[None]:
        """Hold a named limit while the block runs: `with ctx.limit("model-api"): ...`. Blocks until
        it has room, and takes `cost` of it. A `charge` inside the block replaces that cost.

        A ServiceFault that leaves the block counts for the limit's breaker. Limits that the task
        was submitted with are its own already, and take nothing more here. Raises
        TaskCancelledError if the attempt is given up meanwhile."""
        self.check_cancelled()
        use = limit_use.Use(self._services.limits, self._held, name, cost)
        try:
            self._on_loop(use.take())
            with use.block():
                yield
        finally:
            self._on_loop(use.give_back())

    def _on_loop(self, work: Coroutine[Any, Any, _T]) -> _T:
        """Run `work` on the worker's event loop and wait for it here."""
        try:
            self._check_process()
        except RuntimeError:
            work.close()
            raise
        try:
            future = asyncio.run_coroutine_threadsafe(work, self._services.loop)
        except RuntimeError:
            work.close()
            raise TaskCancelledError("the worker has ended") from None
        try:
            return future.result()
        except concurrent.futures.CancelledError:
            raise TaskCancelledError("the worker has ended") from None


class AsyncTaskContext(BaseContext):
    """The context of a coroutine handler. An attempt that was given up is cancelled like any
    asyncio task."""

    @cached_property
    def client(self) -> Client:
        """The worker's client. Its calls are not recorded, so they run again when the handler
        restarts, unless they are inside a step."""
        return SharedClient(self._services.client())

    async def flush(self) -> None:
        """Wait until what was saved and reported so far is durable.

        Raises TaskCancelledError if the attempt has been given up."""
        await self._confirm()

    async def credential(self, roles: Iterable[str] = ()) -> str:
        """Do the same as `TaskContext.credential`."""
        self.check_cancelled()
        return await self._credential(roles)

    # These are plain functions that return coroutines, so that they see where they are called.

    @overload
    def step(
        self,
        function: Callable[..., Awaitable[_T]],
        *args: Any,
        key: str | None = None,
        **kwargs: Any,
    ) -> Coroutine[Any, Any, _T]: ...
    @overload
    def step(
        self, function: Callable[..., _T], *args: Any, key: str | None = None, **kwargs: Any
    ) -> Coroutine[Any, Any, _T]: ...
    @returns_coroutine
    def step(
        self, function: Callable[..., Any], *args: Any, key: str | None = None, **kwargs: Any
    ) -> Coroutine[Any, Any, Any]:
        """Do the same as `TaskContext.step`, with a coroutine function, or with a plain one that
        does not block. Concurrent steps finish in the same order in every run."""
        return self._step(self._run.origin(), function, args, kwargs, key)

    @overload
    def once(
        self, name: str, act: Callable[[], Awaitable[_T]], *, repeatable: bool = False
    ) -> Coroutine[Any, Any, _T]: ...
    @overload
    def once(
        self,
        act: Callable[..., Awaitable[_T]],
        /,
        *args: Any,
        key: str,
        repeatable: bool = False,
        **kwargs: Any,
    ) -> Coroutine[Any, Any, _T]: ...
    @returns_coroutine  # type: ignore[misc]  # as in `TaskContext.once`
    def once(
        self,
        act: Any = None,
        /,
        *args: Any,
        key: str | None = None,
        repeatable: bool = False,
        **kwargs: Any,
    ) -> Coroutine[Any, Any, Any]:
        """Do the same as `TaskContext.once`, with a coroutine function."""
        return self._once(self._run.origin(), act, args, kwargs, key, repeatable)

    @overload
    def wait(
        self, signal: str, *, returns: type[_T], **options: Unpack[WaitOptions]
    ) -> Coroutine[Any, Any, _T]: ...
    @overload
    def wait(self, signal: str, **options: Unpack[WaitOptions]) -> Coroutine[Any, Any, Any]: ...
    @returns_coroutine
    def wait(
        self, signal: str, *, returns: Any = Any, **options: Unpack[WaitOptions]
    ) -> Coroutine[Any, Any, Any]:
        """Do the same as `TaskContext.wait`. The handler is cancelled when the task suspends."""
        return waiting.next_value(self._run, self._run.origin(), signal, returns, options)

    @returns_coroutine
    def wait_any(
        self, *signals: str, returns: Any = Any, **options: Unpack[WaitOptions]
    ) -> Coroutine[Any, Any, Event]:
        """Do the same as `TaskContext.wait_any`."""
        return waiting.next_event(self._run, self._run.origin(), signals, returns, options)

    @returns_coroutine
    def sleep(
        self, duration_ms: Duration, **options: Unpack[SleepOptions]
    ) -> Coroutine[Any, Any, None]:
        """Do the same as `TaskContext.sleep`. For less than a few seconds, `asyncio.sleep` is
        cheaper."""
        return waiting.sleep(self._run, self._run.origin(), {**options, "timeout_ms": duration_ms})

    @returns_coroutine
    def call(
        self, function: Callee[_P, _T], /, *args: _P.args, **kwargs: _P.kwargs
    ) -> Coroutine[Any, Any, _T]:
        """Do the same as `TaskContext.call`. If the handler cancels the call, as that of the loser
        of a race, the child is cancelled too."""
        kind = child_handles.kind_of(function, args, kwargs)
        return child_handles.call(self._run, self._run.origin(), kind)

    @returns_coroutine
    def start(
        self, function: Callee[_P, _T], /, *args: _P.args, **kwargs: _P.kwargs
    ) -> Coroutine[Any, Any, ChildHandle[_T]]:
        """Do the same as `TaskContext.start`."""
        kind = child_handles.kind_of(function, args, kwargs)
        return child_handles.start(self._run, self._run.origin(), kind)

    @asynccontextmanager
    async def limit(self, name: str, cost: int = 1) -> AsyncIterator[None]:
        """Do the same as `TaskContext.limit`, for `async with`."""
        self.check_cancelled()
        use = limit_use.Use(self._services.limits, self._held, name, cost)
        try:
            await use.take()
            with use.block():
                yield
        finally:
            await shielded(use.give_back())

    async def _step(
        self,
        origin: Origin,
        function: Callable[..., Any],
        args: Sequence[Any],
        kwargs: Mapping[str, Any],
        key: str | None,
    ) -> Any:
        call = step_of(function, args, kwargs, key, origin.inside)
        return await DurableCall(self._run, call, origin).step()

    async def _once(
        self,
        origin: Origin,
        act: Any,
        args: Sequence[Any],
        kwargs: Mapping[str, Any],
        key: str | None,
        repeatable: bool,
    ) -> Any:
        call = effect_of(act, args, kwargs, key)
        return await DurableCall(self._run, call, origin).once(repeatable)
