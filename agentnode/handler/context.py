"""The context passed to a handler while it runs.

The two versions have the same methods. `TaskContext` is for synchronous functions, which run in a
thread; its calls block that thread, never the event loop. `AsyncTaskContext` is for coroutines,
which await the calls that need the cluster.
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

from agentnode.base import limits as limit_use
from agentnode.base.durations import Duration
from agentnode.base.held import HeldTask
from agentnode.base.ports import Gang, Handover
from agentnode.base.prerequisites import Prerequisites
from agentnode.base.services import ContextServices as ContextServices  # noqa: PLC0414
from agentnode.base.services import confirm
from agentnode.base.spending import knows_its_step
from agentnode.errors import TaskCancelledError
from agentnode.handler import child_handles
from agentnode.handler.charging import warn_uncounted
from agentnode.handler.child_handles import BlockingChildHandle, Callee, ChildHandle
from agentnode.handler.children import Children
from agentnode.handler.shared_client import SharedBlockingClient, SharedClient
from agentnode.replay import signals as waiting
from agentnode.replay.branches import Origin
from agentnode.replay.calls import effect_of, step_of
from agentnode.replay.coroutines import DurableCall, returns_coroutine
from agentnode.replay.events import Event, SleepOptions, WaitOptions
from agentnode.replay.run import Run
from agentnode.replay.scope import current_step
from agentnode.replay.threads import BlockingCall
from coord import clock
from coord.client import Client, Fence
from coord.client.shielding import shielded
from coord.client.sync import Client as BlockingClient
from coord.pb.workflow_pb2 import Commit

MAX_CHECKPOINT_BYTES = 1_048_576

_P = ParamSpec("_P")
_T = TypeVar("_T")


class BaseContext:
    """The context of one attempt of a task. Its attributes can be read from any thread."""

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
        """A structlog logger bound to the task, its workflow and the attempt."""
        return structlog.get_logger("agentnode.task").bind(**self._held.log_fields)

    @property
    def fence(self) -> Fence:
        """Pass this as `fence=` to a key-value write, which then fails with StaleFencingTokenError
        once this attempt has lost its task."""
        return Fence.task(self.task_id, self.fencing_token)

    @property
    def checkpoint(self) -> bytes:
        """The checkpoint from the last attempt that saved one, or b"" if there is none."""
        return self._held.claim.checkpoint

    def checkpoint_json(self, default: Any = None) -> Any:
        """Return the checkpoint decoded from JSON, or `default` if there is none."""
        return json.loads(self.checkpoint) if self.checkpoint else default

    def save_checkpoint(self, value: Any) -> None:
        """Save a checkpoint for the next attempt. Bytes are stored unchanged, and other values as
        JSON.

        The call returns immediately. The latest checkpoint is sent with the next heartbeat, within
        about a second, and always before the task is failed or released. Call `flush` to wait until
        it is durable.

        Raises ValueError for NaN, infinity or a value larger than 1 MiB, and TypeError for a value
        that is not JSON-serializable.
        """
        if isinstance(value, bytes):
            data = memoryview(value).tobytes()
        else:
            data = json.dumps(value, allow_nan=False).encode()
        if len(data) > MAX_CHECKPOINT_BYTES:
            raise ValueError(
                f"a checkpoint can have at most {MAX_CHECKPOINT_BYTES} bytes, not {len(data)}"
            )
        self._held.report(checkpoint=data)
        self._tell()

    def report_progress(self, fraction: float) -> None:
        """Report the handler's progress, from 0.0 to 1.0. Each report also resets the progress
        timeout."""
        if not 0 <= fraction <= 1:
            raise ValueError(f"progress must be between 0 and 1, not {fraction}")
        self._held.report(progress=round(fraction * 1000))
        self._tell()

    def emit(self, chunk: Any) -> None:
        """Stream a chunk of output to the task's readers. Text and bytes are sent unchanged, and
        other values as JSON.

        The call returns immediately. Output is not durable; only the task's result is.

        Raises ValueError for NaN, infinity or a chunk larger than 64 KiB, TypeError for a chunk
        that is not JSON-serializable, and TaskCancelledError if the attempt was cancelled.
        """
        self._check_process()
        self.check_cancelled()
        self._services.output.emit(self._held.claim, chunk)

    def spawn(self, function: Callable[..., Any], *args: Any, **kwargs: Any) -> Any:
        """Add a task or workflow to this task's workflow, and return its node for other nodes to
        use: `found = ctx.spawn(search, "raft")`.

        The new node starts after this task commits its result, and this task's downstream nodes
        wait for everything that it adds. A plain function is called immediately and can add several
        nodes, like an `@agent.workflow()` function.
        """
        self.check_cancelled()
        return self._children.spawn(function, args, kwargs)

    def committed(self, result: object) -> tuple[object, Commit | None]:
        """Split a handler's result into its value and the data for other tasks in the workflow."""
        return self._children.committed(result)

    @property
    def prerequisites(self) -> Prerequisites:
        """What must be registered with the cluster before it accepts the handler's additions."""
        return self._children.prerequisites

    def charge(self, limit: str, amount: int) -> None:
        """Charge `amount` to the budget of a limit. The call returns immediately, and the charge
        counts regardless of how the task ends.

        A charge inside a step counts each time the step runs. A charge outside steps counts once
        per attempt, even if the handler restarts. Charges replace the cost declared at submission
        or by an enclosing `limit` block. If no such budget applies, the worker logs a warning.
        """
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
        """True once the worker has been asked to shut down. A long-running handler can then save a
        checkpoint and stop."""
        return self._services.draining()

    @property
    def cancelling(self) -> bool:
        """True once this task's workflow is stopping. A result returned within `grace_left_ms` is
        still accepted; after that, the handler is cancelled. A long-running handler should check
        this, and return a partial result or raise TaskCancelledError."""
        return self._held.ends_at is not None

    @property
    def grace_left_ms(self) -> int | None:
        """The time left in the grace period while `cancelling` is true, and None otherwise."""
        ends_at = self._held.ends_at
        return None if ends_at is None else max(0, round((ends_at - clock.now_s()) * 1000))

    @property
    def is_cancelled(self) -> bool:
        """True once this attempt is cancelled, after which nothing that it does is committed.

        The property also checks the clock, so it is accurate even right after the process was
        suspended.
        """
        return self._held.is_cancelled

    def check_cancelled(self) -> None:
        """Raise TaskCancelledError if this attempt was cancelled."""
        self._held.check_cancelled()

    def _check_process(self) -> None:
        if os.getpid() != self._process:
            raise RuntimeError(
                "a task's context can only be used in its handler's process, not in a forked one"
            )

    def _tell(self) -> None:
        self._check_process()
        try:
            self._services.loop.call_soon_threadsafe(self._services.leases.reported, self._held)
        except RuntimeError:
            # The worker is gone and its event loop is closed. Only a thread that was left over gets
            # here.
            raise TaskCancelledError("the worker has stopped") from None

    async def _credential(self, roles: Iterable[str]) -> str:
        wanted = [roles] if isinstance(roles, str) else list(roles)
        return (await self._services.auth.create_task_token(self._held.claim, roles=wanted)).text

    async def _confirm(self) -> None:
        await confirm(self._held, self._services)


class TaskContext(BaseContext):
    """The context of a synchronous handler, which runs in a thread. Use it from that thread or from
    threads that it starts."""

    @cached_property
    def client(self) -> BlockingClient:
        """The worker's blocking client. Its calls are not recorded, so outside a step they run
        again when the handler restarts."""
        services = self._services
        return SharedBlockingClient(services.client(), services.loop, services.loop_thread)

    @property
    def cancelled(self) -> Any:
        """A `threading.Event` that is set when the attempt is cancelled. Use its `wait` method as
        an interruptible sleep."""
        return self._held.cancelled

    def flush(self) -> None:
        """Block until the checkpoints and progress reported so far are durable.

        Raises TaskCancelledError if the attempt was cancelled.
        """
        self._on_loop(self._confirm())

    def credential(self, roles: Iterable[str] = ()) -> str:
        """Create a token that is valid only while this attempt holds the task. Pass it to a
        subprocess as `COORD_TOKEN`, or to `Client(token=...)`.

        The token acts as the worker's user, and `roles` restricts it further. In an unsecured
        cluster it is an empty string, which clients treat as no token.
        """
        self.check_cancelled()
        return self._on_loop(self._credential(roles))

    def step(
        self, function: Callable[..., _T], *args: Any, key: str | None = None, **kwargs: Any
    ) -> _T:
        """Run `function(*args, **kwargs)` as a durable step, and record its outcome in the task's
        journal. When the handler restarts on any worker, the step returns the recorded outcome
        instead of running again.

        The outcome is stored as bytes or JSON, and decoded to the function's return annotation. An
        exception that the handler catches is replayed too.

        A step is identified by the function's name, its arguments and its occurrence number. Pass
        `key` if the arguments are not plain data, or to share one outcome among repeated calls.

        Raises StepRunningError if another thread is running the same step, and ReplayError if the
        handler diverges from its recorded history.
        """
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
        """Run a side effect at most once across all attempts of this task, and return its outcome:
        `ctx.once(refund, order, key=order.id)`. `key` distinguishes the task's side effects. The
        form `ctx.once(key, act)` calls a function without arguments.

        The outcome is recorded like a step's, and later calls return it without running the
        function. If an earlier attempt began the effect but never finished it, the call raises
        UnfinishedSideEffectError, or runs it again if `repeatable` is true.

        If the function raises, the effect is left unfinished. Raise SideEffectNotDoneError to
        record that it did not happen and can be retried.
        """
        self._check_process()
        call = effect_of(act, args, kwargs, key)
        return BlockingCall(self._run, call, self._run.origin(), self._on_loop).once(repeatable)

    @overload
    def wait(self, signal: str, *, returns: type[_T], **options: Unpack[WaitOptions]) -> _T: ...
    @overload
    def wait(self, signal: str, **options: Unpack[WaitOptions]) -> Any: ...
    def wait(self, signal: str, *, returns: Any = Any, **options: Unpack[WaitOptions]) -> Any:
        """Wait for a signal and return its value. Send signals with `client.tasks.signal` or `coord
        task signal`.

        A signal that has already arrived is returned immediately. Otherwise the task suspends as
        soon as no step is running, and frees its worker. When the signal arrives, the handler
        restarts from the beginning on any worker, and this call returns. Code outside steps
        therefore runs again.

        `returns` is the type to decode the value to, such as bytes, a dataclass or a pydantic
        model; the default is plain JSON data. A wait is identified by its signal names and
        occurrence number, or by `key`. With `keep_concurrency`, the task keeps its concurrency key
        while it is suspended.

        Raises WaitTimeoutError after `timeout_ms`, where 0 only polls for a signal. Raises
        RuntimeError if called inside a step or side effect.
        """
        return self.wait_any(signal, returns=returns, **options).value

    def wait_any(self, *signals: str, returns: Any = Any, **options: Unpack[WaitOptions]) -> Event:
        """Wait for the first of several signals, and return its (name, value). See `wait`."""
        return self._wait(signals, returns, options)

    def sleep(self, duration_ms: Duration, **options: Unpack[SleepOptions]) -> None:
        """Sleep durably, suspending the task as `wait` does. The first call fixes the deadline, so
        a restart does not extend it. A duration of zero or less returns immediately. For delays of
        a few seconds or less, `time.sleep` is cheaper."""
        all_options: WaitOptions = {**options, "timeout_ms": duration_ms}
        self._on_loop(waiting.sleep(self._run, self._run.origin(), all_options))

    def _wait(self, signals: Sequence[str], returns: Any, options: WaitOptions) -> Event:
        origin = self._run.origin()
        return self._on_loop(waiting.next_event(self._run, origin, signals, returns, options))

    def call(self, function: Callee[_P, _T], /, *args: _P.args, **kwargs: _P.kwargs) -> _T:
        """Run a child task or workflow and return its result: `ctx.call(pay, order)`.

        The child is created once, even if the handler restarts. This task suspends while it waits,
        as in `wait`, and cancelling it cancels the child. Raises TaskFailedError or
        WorkflowFailedError if the child finishes without a result.
        """
        return self.start(function, *args, **kwargs).result()

    def start(
        self, function: Callee[_P, _T], /, *args: _P.args, **kwargs: _P.kwargs
    ) -> BlockingChildHandle[_T]:
        """Start a child like `call`, but return its handle without waiting for the result."""
        self._check_process()
        kind = child_handles.kind_of(function, args, kwargs)
        return child_handles.start_blocking(self._run, kind, self._on_loop)

    @contextmanager
    def limit(self, name: str, cost: int = 1) -> Iterator[None]:
        """Hold `cost` units of a named limit for the duration of a block, waiting until they are
        available: `with ctx.limit("model-api"): ...`. A `charge` inside the block replaces the
        cost.

        A ServiceFault raised out of the block counts toward the limit's circuit breaker. A limit
        that the task was submitted with is already held, and is not acquired again. Raises
        TaskCancelledError if the attempt is cancelled while waiting.
        """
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
            raise TaskCancelledError("the worker has stopped") from None
        try:
            return future.result()
        except concurrent.futures.CancelledError:
            raise TaskCancelledError("the worker has stopped") from None


class AsyncTaskContext(BaseContext):
    """The context of an async handler. When its attempt is cancelled, the handler is cancelled like
    any asyncio task."""

    @cached_property
    def client(self) -> Client:
        """The worker's client. Its calls are not recorded, so outside a step they run again when
        the handler restarts."""
        return SharedClient(self._services.client())

    async def flush(self) -> None:
        """Wait until the checkpoints and progress reported so far are durable.

        Raises TaskCancelledError if the attempt was cancelled.
        """
        await self._confirm()

    async def credential(self, roles: Iterable[str] = ()) -> str:
        """Create a token that is valid only while this attempt holds the task. See
        `TaskContext.credential`."""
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
        """Run a function as a durable step, whose recorded outcome is returned when the handler
        restarts. Accepts a coroutine function, or a plain function that does not block. Concurrent
        steps finish in the same order on every replay. See `TaskContext.step`."""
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
        """Run a coroutine function as a side effect, at most once across all attempts of this task.
        See `TaskContext.once`."""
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
        """Wait for a signal and return its value. If the task suspends, the handler is cancelled,
        and it restarts when the wait ends. See `TaskContext.wait`."""
        return waiting.next_value(self._run, self._run.origin(), signal, returns, options)

    @returns_coroutine
    def wait_any(
        self, *signals: str, returns: Any = Any, **options: Unpack[WaitOptions]
    ) -> Coroutine[Any, Any, Event]:
        """Wait for the first of several signals, and return its (name, value). See
        `TaskContext.wait`."""
        return waiting.next_event(self._run, self._run.origin(), signals, returns, options)

    @returns_coroutine
    def sleep(
        self, duration_ms: Duration, **options: Unpack[SleepOptions]
    ) -> Coroutine[Any, Any, None]:
        """Sleep durably, suspending the task as `wait` does. For delays of a few seconds or less,
        `asyncio.sleep` is cheaper. See `TaskContext.sleep`."""
        return waiting.sleep(self._run, self._run.origin(), {**options, "timeout_ms": duration_ms})

    @returns_coroutine
    def call(
        self, function: Callee[_P, _T], /, *args: _P.args, **kwargs: _P.kwargs
    ) -> Coroutine[Any, Any, _T]:
        """Run a child task or workflow and return its result. Cancelling the call, for example when
        it loses a race, also cancels the child. See `TaskContext.call`."""
        kind = child_handles.kind_of(function, args, kwargs)
        return child_handles.call(self._run, self._run.origin(), kind)

    @returns_coroutine
    def start(
        self, function: Callee[_P, _T], /, *args: _P.args, **kwargs: _P.kwargs
    ) -> Coroutine[Any, Any, ChildHandle[_T]]:
        """Start a child like `call`, but return its handle without waiting for the result."""
        kind = child_handles.kind_of(function, args, kwargs)
        return child_handles.start(self._run, self._run.origin(), kind)

    @asynccontextmanager
    async def limit(self, name: str, cost: int = 1) -> AsyncIterator[None]:
        """Hold a named limit for the duration of an `async with` block. See `TaskContext.limit`."""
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
