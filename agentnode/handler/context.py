"""The context passed to a handler while it runs.

The two versions have the same methods. `TaskContext` is for synchronous functions, which run in a
thread; its calls block that thread, never the event loop. `AsyncTaskContext` is for coroutines,
which await the calls that need the cluster.
"""

from __future__ import annotations

import asyncio
import concurrent.futures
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
from contextlib import (
    AbstractAsyncContextManager,
    AbstractContextManager,
    asynccontextmanager,
    contextmanager,
)
from datetime import datetime
from functools import cached_property
from inspect import markcoroutinefunction
from pathlib import Path
from random import Random
from types import EllipsisType, MethodType
from typing import Any, ParamSpec, TypeVar, Unpack, overload
from uuid import UUID

from agentnode.base import limits as limit_use
from agentnode.base.durations import Duration
from agentnode.base.services import ContextServices
from agentnode.errors import TaskCancelledError
from agentnode.handler import child_handles
from agentnode.handler.approvals import Approval
from agentnode.handler.base_context import MAX_CHECKPOINT_BYTES, BaseContext
from agentnode.handler.board import BlockingTaskBoard, TaskBoard
from agentnode.handler.board_calls import BoardCalls
from agentnode.handler.child_handles import BlockingChildHandle, Callee, ChildHandle, blocking
from agentnode.handler.cleanups import Cleanup
from agentnode.handler.commands import CommandLine, Environment, ExecResult, Execution, Word
from agentnode.handler.locks import AsyncLockBlock, BlockingLockBlock, TaskLockGrant
from agentnode.handler.messages import REQUEST_TIMEOUT_MS, Message, Messages, watched
from agentnode.handler.nondeterminism.values import RecordedValues
from agentnode.handler.shared_client import SharedBlockingClient, SharedClient
from agentnode.handler.workspaces import (
    AsyncWorkspaceBlock,
    BlockingWorkspaceBlock,
    FileSnapshot,
    restore_files,
    snapshot_files,
)
from agentnode.replay.calls import signals as waiting
from agentnode.replay.calls.batches import burst_of
from agentnode.replay.calls.coroutines import DurableCall
from agentnode.replay.calls.events import Event, SleepOptions, WaitOptions
from agentnode.replay.calls.patches import patched
from agentnode.replay.calls.retry_policy import Policy, current_policy
from agentnode.replay.calls.threads import BlockingCall
from agentnode.replay.execution.branches import Origin
from agentnode.replay.execution.unawaited import ApprovalCoroutine
from agentnode.replay.journal.call import effect_of
from coord.client import Client, Published, TaskSpec
from coord.client.shielding import shielded
from coord.client.sync import Client as BlockingClient

__all__ = [
    "MAX_CHECKPOINT_BYTES",
    "AsyncTaskContext",
    "BaseContext",
    "ContextServices",
    "TaskContext",
]

_P = ParamSpec("_P")
_T = TypeVar("_T")


class AsyncTaskContext(BaseContext):
    """The context of an async handler. When its attempt is cancelled, the handler is cancelled like
    any asyncio task."""

    _new_call: Callable[..., DurableCall] = DurableCall  # middleware replaces it

    @cached_property
    def client(self) -> Client:
        """The worker's client. Its calls are not recorded, so outside a step they run again when
        the handler restarts. Only fetches from a subscription are replayed. A publish, send,
        signal or submit without an ID must be inside a step."""
        return SharedClient(self._services.client(), self._run)

    @property
    def loop(self) -> asyncio.AbstractEventLoop:
        """The handler's event loop, for `asyncio.run_coroutine_threadsafe` in its threads."""
        return self._services.loop

    @cached_property
    def board(self) -> TaskBoard:
        """The state that the tasks of this workflow share. `board.named` returns other boards."""
        return TaskBoard(BoardCalls(self._run))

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

    async def patched(self, name: str) -> bool:
        """Return whether this run takes the new branch of a code change. See
        `TaskContext.patched`."""
        return await patched(self._run, name)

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
    @markcoroutinefunction
    def step(
        self, function: Callable[..., Any], *args: Any, key: str | None = None, **kwargs: Any
    ) -> Coroutine[Any, Any, Any]:
        """Run a function as a durable step, whose recorded outcome is returned when the handler
        restarts. Accepts a coroutine function, or a plain function that does not block. Concurrent
        steps finish in the same order on every replay. See `TaskContext.step`."""
        origin, policy = self._run.origin(), current_policy(self._run)
        return self._run.to_await(self._step(origin, function, args, kwargs, key, policy), origin)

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
    @markcoroutinefunction  # type: ignore[misc]  # as in `TaskContext.once`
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
        origin = self._run.origin()
        return self._run.to_await(self._once(origin, act, args, kwargs, key, repeatable), origin)

    @markcoroutinefunction
    def exec(
        self,
        command: CommandLine,
        *,
        cwd: Word | None = None,
        env: Environment | None = None,
        input: str | bytes | None = None,  # noqa: A002 - as in `subprocess`
        timeout_ms: Duration | None = None,
        check: bool = False,
        key: str | None = None,
    ) -> Coroutine[Any, Any, ExecResult]:
        """Run a command. Cancelling the call ends its whole process tree. See
        `TaskContext.exec`."""
        execution = Execution(
            self._run, command, cwd=cwd, env=env, input=input, timeout_ms=timeout_ms, check=check
        )
        if execution.is_enclosed:
            return self._run.to_await(execution.exec(), self._run.origin())
        function, data = execution.as_call(blocks=False)
        return self.step(function, key=execution.default_key(data) if key is None else key, **data)

    @markcoroutinefunction
    def now(self) -> Coroutine[Any, Any, datetime]:
        """Return the current time in UTC, and the same time on replay. See `TaskContext.now`."""
        return RecordedValues(self._run).now()

    @markcoroutinefunction
    def uuid(self) -> Coroutine[Any, Any, UUID]:
        """Return a random UUID, and the same one on replay. See `TaskContext.uuid`."""
        return RecordedValues(self._run).uuid()

    @markcoroutinefunction
    def random(self) -> Coroutine[Any, Any, Random]:
        """Return a random number generator with a recorded seed. See `TaskContext.random`."""
        return RecordedValues(self._run).random()

    @overload
    def wait(
        self, signal: str, *, returns: type[_T], **options: Unpack[WaitOptions]
    ) -> Coroutine[Any, Any, _T]: ...
    @overload
    def wait(self, signal: str, **options: Unpack[WaitOptions]) -> Coroutine[Any, Any, Any]: ...
    @markcoroutinefunction
    def wait(
        self, signal: str, *, returns: Any = Any, **options: Unpack[WaitOptions]
    ) -> Coroutine[Any, Any, Any]:
        """Wait for a signal and return its value. If the task suspends, the handler is cancelled,
        and it restarts when the wait ends. See `TaskContext.wait`."""
        return waiting.next_value(self._run, self._run.origin(), signal, returns, options)

    @markcoroutinefunction
    def wait_any(
        self, *signals: str, returns: Any = Any, **options: Unpack[WaitOptions]
    ) -> Coroutine[Any, Any, Event]:
        """Wait for the first of several signals, and return its (name, value). See
        `TaskContext.wait`."""
        return waiting.next_event(self._run, self._run.origin(), signals, returns, options)

    @markcoroutinefunction
    def approve(
        self, name: str, content: _T, roles: Iterable[str] = (), timeout_ms: Duration | None = None
    ) -> Coroutine[Any, Any, _T]:
        """Ask a person to approve `content`, and return what they approved. Cancelling the call
        withdraws the request. See `TaskContext.approve`."""
        call = watched(self._run, Approval(self._run).approve(name, content, roles, timeout_ms))
        return ApprovalCoroutine(call, self._run.mistakes.append)

    @markcoroutinefunction
    def sleep(
        self, duration_ms: Duration, **options: Unpack[SleepOptions]
    ) -> Coroutine[Any, Any, None]:
        """Sleep durably, suspending the task as `wait` does. For delays of a few seconds or less,
        `asyncio.sleep` is cheaper. See `TaskContext.sleep`."""
        return waiting.sleep(self._run, self._run.origin(), {**options, "timeout_ms": duration_ms})

    @markcoroutinefunction
    def send(
        self, mailbox: str, value: Any, *, message_id: str = "", key: str | None = None
    ) -> Coroutine[Any, Any, Published]:
        """Send a message to a mailbox, once. See `TaskContext.send`."""
        return watched(self._run, Messages(self._run).send(mailbox, value, message_id, key))

    @markcoroutinefunction
    def broadcast(
        self, group: str, value: Any, *, message_id: str = "", key: str | None = None
    ) -> Coroutine[Any, Any, int]:
        """Send a message to every mailbox of a group, once. See `TaskContext.broadcast`."""
        return watched(self._run, Messages(self._run).broadcast(group, value, message_id, key))

    @markcoroutinefunction
    def publish(
        self,
        topic: str,
        value: Any,
        *,
        message_key: str = "",
        message_id: str = "",
        headers: Mapping[str, str] | None = None,
        expected_offset: int | None = None,
        call_key: str | None = None,
    ) -> Coroutine[Any, Any, Published]:
        """Publish a message to a topic, once. See `TaskContext.publish`."""
        return watched(
            self._run,
            Messages(self._run).publish(
                topic, value, call_key, message_key, message_id, headers, expected_offset
            ),
        )

    @overload
    def receive(
        self, mailbox: str | None = None, *, returns: type[_T], **options: Unpack[WaitOptions]
    ) -> Coroutine[Any, Any, _T]: ...
    @overload
    def receive(
        self, mailbox: str | None = None, *, returns: Any = Any, **options: Unpack[WaitOptions]
    ) -> Coroutine[Any, Any, Any]: ...
    @markcoroutinefunction
    def receive(
        self, mailbox: str | None = None, *, returns: Any = Any, **options: Unpack[WaitOptions]
    ) -> Coroutine[Any, Any, Any]:
        """Wait for a message, and return its value. See `TaskContext.receive`."""
        return Messages(self._run).receive(mailbox, returns, options)

    @overload
    def receive_message(
        self, mailbox: str | None = None, *, returns: type[_T], **options: Unpack[WaitOptions]
    ) -> Coroutine[Any, Any, Message[_T]]: ...
    @overload
    def receive_message(
        self, mailbox: str | None = None, *, returns: Any = Any, **options: Unpack[WaitOptions]
    ) -> Coroutine[Any, Any, Message[Any]]: ...
    @markcoroutinefunction
    def receive_message(
        self, mailbox: str | None = None, *, returns: Any = Any, **options: Unpack[WaitOptions]
    ) -> Coroutine[Any, Any, Message[Any]]:
        """Wait for a message, and return all of it. See `TaskContext.receive_message`."""
        return Messages(self._run).receive_message(mailbox, returns, options)

    @overload
    def receive_batch(
        self,
        mailbox: str | None = None,
        *,
        quiet_ms: Duration,
        max_wait_ms: Duration | None = None,
        returns: type[_T],
        **options: Unpack[WaitOptions],
    ) -> Coroutine[Any, Any, list[Message[_T]]]: ...
    @overload
    def receive_batch(
        self,
        mailbox: str | None = None,
        *,
        quiet_ms: Duration,
        max_wait_ms: Duration | None = None,
        returns: Any = Any,
        **options: Unpack[WaitOptions],
    ) -> Coroutine[Any, Any, list[Message[Any]]]: ...
    @markcoroutinefunction
    def receive_batch(
        self,
        mailbox: str | None = None,
        *,
        quiet_ms: Duration,
        max_wait_ms: Duration | None = None,
        returns: Any = Any,
        **options: Unpack[WaitOptions],
    ) -> Coroutine[Any, Any, list[Message[Any]]]:
        """Wait for a burst of messages, and return them. See `TaskContext.receive_batch`."""
        burst = burst_of(quiet_ms, max_wait_ms)
        return Messages(self._run).receive_batch(mailbox, returns, burst, options)

    @overload
    def request(
        self,
        mailbox: str,
        value: Any,
        *,
        returns: type[_T],
        timeout_ms: Duration = REQUEST_TIMEOUT_MS,
        key: str | None = None,
    ) -> Coroutine[Any, Any, _T]: ...
    @overload
    def request(
        self,
        mailbox: str,
        value: Any,
        *,
        returns: Any = Any,
        timeout_ms: Duration = REQUEST_TIMEOUT_MS,
        key: str | None = None,
    ) -> Coroutine[Any, Any, Any]: ...
    @markcoroutinefunction
    def request(
        self,
        mailbox: str,
        value: Any,
        *,
        returns: Any = Any,
        timeout_ms: Duration = REQUEST_TIMEOUT_MS,
        key: str | None = None,
    ) -> Coroutine[Any, Any, Any]:
        """Send a message, and wait for the reply. See `TaskContext.request`."""
        return watched(
            self._run, Messages(self._run).request(mailbox, value, returns, timeout_ms, key)
        )

    @markcoroutinefunction
    def reply(self, message: Message[Any], value: Any) -> Coroutine[Any, Any, bool]:
        """Answer a request. See `TaskContext.reply`."""
        return watched(self._run, Messages(self._run).reply(message, value))

    @overload
    def call(
        self, function: Callee[_P, _T], /, *args: _P.args, **kwargs: _P.kwargs
    ) -> Coroutine[Any, Any, _T]: ...
    @overload
    def call(
        self, function: TaskSpec, /, *args: Any, **kwargs: Any
    ) -> Coroutine[Any, Any, Any]: ...
    @markcoroutinefunction
    def call(
        self, function: Callee[..., _T] | TaskSpec, /, *args: Any, **kwargs: Any
    ) -> Coroutine[Any, Any, _T]:
        """Run a child task or workflow and return its result. Cancelling the call, for example when
        it loses a race, also cancels the child. See `TaskContext.call`."""
        kind = child_handles.kind_of(function, args, kwargs)
        return child_handles.call(self._run, self._run.origin(), kind)

    @overload
    def start(
        self, function: Callee[_P, _T], /, *args: _P.args, **kwargs: _P.kwargs
    ) -> Coroutine[Any, Any, ChildHandle[_T]]: ...
    @overload
    def start(
        self, function: TaskSpec, /, *args: Any, **kwargs: Any
    ) -> Coroutine[Any, Any, ChildHandle[Any]]: ...
    @markcoroutinefunction
    def start(
        self, function: Callee[..., _T] | TaskSpec, /, *args: Any, **kwargs: Any
    ) -> Coroutine[Any, Any, ChildHandle[_T]]:
        """Start a child like `call`, but return its handle without waiting for the result."""
        kind = child_handles.kind_of(function, args, kwargs)
        return child_handles.start(self._run, self._run.origin(), kind)

    @overload
    def on_exit(
        self, task: Callee[_P, Any], /, *args: _P.args, **kwargs: _P.kwargs
    ) -> Coroutine[Any, Any, None]: ...
    @overload
    def on_exit(
        self, task: TaskSpec, /, *args: Any, **kwargs: Any
    ) -> Coroutine[Any, Any, None]: ...
    @markcoroutinefunction
    def on_exit(
        self, task: Callee[..., Any] | TaskSpec, /, *args: Any, **kwargs: Any
    ) -> Coroutine[Any, Any, None]:
        """Register a task that cleans up after this run. See `TaskContext.on_exit`."""
        kind = child_handles.kind_of(task, args, kwargs)
        return Cleanup(self._run, kind).start(self._run.origin())

    def lock(
        self,
        name: str,
        shared: bool = False,
        wait_ms: Duration | None = None,
        *,
        key: str | None = None,
    ) -> AbstractAsyncContextManager[TaskLockGrant]:
        """Hold a lock for the duration of an `async with` block. See `TaskContext.lock`."""
        return AsyncLockBlock(self._run, name, shared, wait_ms, key)

    def workspace(
        self,
        name: str | None = None,
        ignore: Iterable[str | EllipsisType] | EllipsisType = ...,
        setup: Callable[[Path], object] | None = None,
    ) -> AbstractAsyncContextManager[Path]:
        """Return a directory whose files follow the run, for an `async with` block. `setup` may be
        a coroutine function. See `TaskContext.workspace`."""
        return AsyncWorkspaceBlock(self._run, name, ignore, setup)

    @markcoroutinefunction
    def snapshot_files(self, root: Path) -> Coroutine[Any, Any, FileSnapshot]:
        """Return a reference to the files of a workspace. See `TaskContext.snapshot_files`."""
        return snapshot_files(self._run, root)

    @markcoroutinefunction
    def restore_files(self, root: Path, snapshot: FileSnapshot) -> Coroutine[Any, Any, None]:
        """Replace the files of a workspace. See `TaskContext.restore_files`."""
        return restore_files(self._run, root, snapshot)

    @asynccontextmanager
    async def limit(self, name: str, cost: int = 1) -> AsyncIterator[None]:
        """Hold a named limit for the duration of an `async with` block. See `TaskContext.limit`."""
        self.check_cancelled()
        use = limit_use.Use(self._services.limits, self._held, name, cost)
        try:
            await use.take()
            with use.block(self._tell):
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
        policy: Policy | None,
    ) -> Any:
        if type(function) is MethodType and function == self.exec:
            (function, kwargs), args = (
                Execution(self._run, *args, **kwargs).as_call(blocks=False),
                (),
            )
        call = self._run.rules.step_of(function, args, kwargs, key, origin.inside)
        return await self._new_call(self._run, call, origin).step(policy)

    async def _once(
        self,
        origin: Origin,
        act: Any,
        args: Sequence[Any],
        kwargs: Mapping[str, Any],
        key: str | None,
        repeatable: bool,
    ) -> Any:
        for argument in (*args, *kwargs.values()):
            if type(argument) is ApprovalCoroutine:
                argument.refuse()
        if type(act) is MethodType and act == self.exec:
            (act, kwargs), args = Execution(self._run, *args, **kwargs).as_call(blocks=False), ()
        call = effect_of(act, args, kwargs, key, repeatable, self._run.is_spared)
        return await self._new_call(self._run, call, origin).once(repeatable)


class TaskContext(BaseContext):
    """The context of a synchronous handler, which runs in a thread. Use it from that thread or from
    threads that it starts."""

    _new_call: Callable[..., BlockingCall] = BlockingCall  # middleware replaces it

    @cached_property
    def client(self) -> BlockingClient:
        """The worker's blocking client. Its calls are not recorded, so outside a step they run
        again when the handler restarts. Only fetches from a subscription are replayed. A publish,
        send, signal or submit without an ID must be inside a step."""
        services = self._services
        shared = SharedClient(services.client(), self._run)
        return SharedBlockingClient(shared, services.loop, services.loop_thread)

    @cached_property
    def board(self) -> BlockingTaskBoard:
        """The state that the tasks of this workflow share. `board.named` returns other boards."""
        return BlockingTaskBoard(BoardCalls(self._run, self._on_loop))

    @property
    def cancelled(self) -> Any:
        """A `threading.Event` that is set when the attempt is cancelled. Use its `wait` method as
        an interruptible sleep."""
        self._held.sees_cancellation = True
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

    def patched(self, name: str) -> bool:
        """Return whether this run takes the new branch of a code change:
        `if await ctx.patched("tone"):`. Only a sync handler omits the `await`.

        The answer is False if code without this call has already taken the run past this point, and
        True otherwise. It is recorded, and holds for every call with this name until the task ends
        or calls `restart`.
        """
        return self._on_loop(patched(self._run, name))

    def step(
        self, function: Callable[..., _T], *args: Any, key: str | None = None, **kwargs: Any
    ) -> _T:
        """Run `function(*args, **kwargs)` as a durable step, and record its outcome in the task's
        journal. When the handler restarts on any worker, the step returns the recorded outcome
        instead of running again.

        The outcome is stored as bytes or JSON, and decoded to the function's return annotation. An
        exception that the handler catches is replayed too.

        A step is identified by its name, its data and its occurrence number. The name is that of
        the function, or `key`, which a lambda needs.

        Raises ReplayError for a step that could not be replayed.
        """
        self._check_process()
        if type(function) is MethodType and function == self.exec:
            (function, kwargs), args = (
                Execution(self._run, *args, **kwargs).as_call(blocks=True),
                (),
            )
        origin = self._run.origin()
        call = self._run.rules.step_of(function, args, kwargs, key, origin.inside)
        policy = current_policy(self._run)
        value: _T = self._new_call(self._run, call, origin, self._on_loop).step(policy)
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
        `await ctx.once(refund, order, key=order.id)`, without `await` in a sync handler. `key`
        distinguishes the task's side effects. The form `ctx.once(key, act)` calls a function
        without arguments.

        The outcome is recorded like a step's, and equal calls return it without running the
        function. If an earlier attempt began the effect but never finished it, the call raises
        UnfinishedSideEffectError, or runs it again if `repeatable` is true.

        If the function raises, the effect is left unfinished. Raise SideEffectNotDoneError to
        record that it did not happen and can be retried.
        """
        self._check_process()
        if type(act) is MethodType and act == self.exec:
            (act, kwargs), args = Execution(self._run, *args, **kwargs).as_call(blocks=True), ()
        call = effect_of(act, args, kwargs, key, repeatable, self._run.is_spared)
        return self._new_call(self._run, call, self._run.origin(), self._on_loop).once(repeatable)

    def exec(
        self,
        command: CommandLine,
        *,
        cwd: Word | None = None,
        env: Environment | None = None,
        input: str | bytes | None = None,  # noqa: A002 - as in `subprocess`
        timeout_ms: Duration | None = None,
        check: bool = False,
        key: str | None = None,
    ) -> ExecResult:
        """Run a command, given as a list of words or as a line for `/bin/sh`, and return its exit
        code and output. In a handler, the call is a step. Inside a step, an effect or a tool, it
        just runs.

        The command's whole process tree ends on a timeout, a cancellation, a drain, a lost lease or
        a crash. What it leaves in the background lives until the run leaves the worker.

        `env` replaces the worker's environment, as in `subprocess`, and is never stored. `input` is
        sent to standard input. Output is decoded as UTF-8. Of a stream that exceeds 1 MiB or
        contains a secret of the worker, only an excerpt can be read: see `ExecResult`.

        Raises TimeoutError after `timeout_ms`, and OSError if the command cannot start. With
        `check`, raises `subprocess.CalledProcessError` unless the exit code is 0.
        """
        self._check_process()
        execution = Execution(
            self._run, command, cwd=cwd, env=env, input=input, timeout_ms=timeout_ms, check=check
        )
        if execution.is_enclosed:
            return execution.exec_blocking()
        function, data = execution.as_call(blocks=True)
        result: ExecResult = self.step(function, key=key, **data)
        return result

    def now(self) -> datetime:
        """Return the current time as an aware datetime in UTC. Each call is recorded like a step,
        and returns the same time when the handler restarts. Use it instead of `datetime.now`,
        `date.today` or `time.time` outside steps."""
        return blocking(self._values().now())

    def uuid(self) -> UUID:
        """Return a random UUID. Each call is recorded like a step, and returns the same UUID when
        the handler restarts. Use it instead of `uuid.uuid4` outside steps."""
        return blocking(self._values().uuid())

    def random(self) -> Random:
        """Return a new `random.Random`. Its seed is recorded like a step, so it produces the same
        numbers when the handler restarts. Give each concurrent branch its own, and do not draw from
        it inside a step, which a replay skips. It is not suitable for secrets."""
        return blocking(self._values().random())

    def _values(self) -> RecordedValues:
        self._check_process()
        return RecordedValues(self._run, self._on_loop)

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

    def approve(
        self, name: str, content: _T, roles: Iterable[str] = (), timeout_ms: Duration | None = None
    ) -> _T:
        """Ask a person to approve `content`, and return what they approved. The task suspends as in
        `wait`. Decide in the dashboard, with `coord task approve` or with `client.tasks.decide`.

        The content is recorded as bytes or JSON, and must be the same when the handler restarts, so
        compute it in steps. In a secured cluster, deciding requires one of the `roles` or, without
        any, permission to submit to the task's queue.

        Raises ApprovalRejectedError if it is rejected, and WaitTimeoutError after `timeout_ms`.
        """
        self._check_process()
        call = Approval(self._run, self._on_loop)
        approved: _T = blocking(call.approve(name, content, roles, timeout_ms))
        return approved

    def sleep(self, duration_ms: Duration, **options: Unpack[SleepOptions]) -> None:
        """Sleep durably, suspending the task as `wait` does. The first call fixes the deadline, so
        a restart does not extend it. A duration of zero or less returns immediately. For delays of
        a few seconds or less, `time.sleep` is cheaper."""
        all_options: WaitOptions = {**options, "timeout_ms": duration_ms}
        self._on_loop(waiting.sleep(self._run, self._run.origin(), all_options))

    def send(
        self, mailbox: str, value: Any, *, message_id: str = "", key: str | None = None
    ) -> Published:
        """Send a message to a mailbox, once however often the handler restarts. Bytes are sent
        unchanged, and other values as JSON.

        Like a step, the call is identified by its arguments and its occurrence number. Pass `key`
        if the value differs between runs, for example because it contains the time. A `message_id`
        that the mailbox remembers, normally for a day, is not stored again, from any sender.
        """
        return blocking(self._messages().send(mailbox, value, message_id, key))

    def broadcast(
        self, group: str, value: Any, *, message_id: str = "", key: str | None = None
    ) -> int:
        """Send a message to every mailbox of a group, and return their number. See `send`."""
        return blocking(self._messages().broadcast(group, value, message_id, key))

    def publish(
        self,
        topic: str,
        value: Any,
        *,
        message_key: str = "",
        message_id: str = "",
        headers: Mapping[str, str] | None = None,
        expected_offset: int | None = None,
        call_key: str | None = None,
    ) -> Published:
        """Publish a message to a topic, once however often the handler restarts. There is no
        `key`, because it could mean either of these: `message_key` is the key of the message, and
        `call_key` identifies the call, as `key` does in `send`. The other options are those of
        `client.topics.publish`."""
        return blocking(
            self._messages().publish(
                topic, value, call_key, message_key, message_id, headers, expected_offset
            )
        )

    @overload
    def receive(
        self, mailbox: str | None = None, *, returns: type[_T], **options: Unpack[WaitOptions]
    ) -> _T: ...
    @overload
    def receive(
        self, mailbox: str | None = None, *, returns: Any = Any, **options: Unpack[WaitOptions]
    ) -> Any: ...
    def receive(
        self, mailbox: str | None = None, *, returns: Any = Any, **options: Unpack[WaitOptions]
    ) -> Any:
        """Remove the oldest message from a mailbox, by default the task's own, and return its
        value. While the mailbox is empty, the task suspends as in `wait`, whose options this call
        has. On replay, the call returns the same message.

        Raises WaitTimeoutError after `timeout_ms`, and InvalidMessageError if the value does not
        match `returns`.
        """
        return blocking(self._messages().receive(mailbox, returns, options))

    @overload
    def receive_message(
        self, mailbox: str | None = None, *, returns: type[_T], **options: Unpack[WaitOptions]
    ) -> Message[_T]: ...
    @overload
    def receive_message(
        self, mailbox: str | None = None, *, returns: Any = Any, **options: Unpack[WaitOptions]
    ) -> Message[Any]: ...
    def receive_message(
        self, mailbox: str | None = None, *, returns: Any = Any, **options: Unpack[WaitOptions]
    ) -> Message[Any]:
        """Do the same as `receive`, but return the whole message, for `reply`."""
        return blocking(self._messages().receive_message(mailbox, returns, options))

    @overload
    def receive_batch(
        self,
        mailbox: str | None = None,
        *,
        quiet_ms: Duration,
        max_wait_ms: Duration | None = None,
        returns: type[_T],
        **options: Unpack[WaitOptions],
    ) -> list[Message[_T]]: ...
    @overload
    def receive_batch(
        self,
        mailbox: str | None = None,
        *,
        quiet_ms: Duration,
        max_wait_ms: Duration | None = None,
        returns: Any = Any,
        **options: Unpack[WaitOptions],
    ) -> list[Message[Any]]: ...
    def receive_batch(
        self,
        mailbox: str | None = None,
        *,
        quiet_ms: Duration,
        max_wait_ms: Duration | None = None,
        returns: Any = Any,
        **options: Unpack[WaitOptions],
    ) -> list[Message[Any]]:
        """Wait for a burst of up to 1,000 messages, and return them in order. It ends `quiet_ms`
        after the last was sent, or `max_wait_ms` after the first, and includes all that are unread
        by then. `timeout_ms` limits the wait for the first. A message that does not match `returns`
        ends the batch, and makes the next receive raise InvalidMessageError."""
        burst = burst_of(quiet_ms, max_wait_ms)
        return blocking(self._messages().receive_batch(mailbox, returns, burst, options))

    @overload
    def request(
        self,
        mailbox: str,
        value: Any,
        *,
        returns: type[_T],
        timeout_ms: Duration = REQUEST_TIMEOUT_MS,
        key: str | None = None,
    ) -> _T: ...
    @overload
    def request(
        self,
        mailbox: str,
        value: Any,
        *,
        returns: Any = Any,
        timeout_ms: Duration = REQUEST_TIMEOUT_MS,
        key: str | None = None,
    ) -> Any: ...
    def request(
        self,
        mailbox: str,
        value: Any,
        *,
        returns: Any = Any,
        timeout_ms: Duration = REQUEST_TIMEOUT_MS,
        key: str | None = None,
    ) -> Any:
        """Send a message to a mailbox, and return the value of the first reply. The task suspends
        while it waits. Raises WaitTimeoutError after `timeout_ms`; the message stays in the mailbox
        until it is received. Raises TaskFailedError if the task that received it dies or is
        cancelled first. See `send` and `receive`."""
        return blocking(self._messages().request(mailbox, value, returns, timeout_ms, key))

    def reply(self, message: Message[Any], value: Any) -> bool:
        """Answer a request with at most 1 MiB. Returns False if the message is not a request, has
        timed out, or was already answered."""
        return blocking(self._messages().reply(message, value))

    def _messages(self) -> Messages:
        self._check_process()
        return Messages(self._run, self._on_loop)

    def _wait(self, signals: Sequence[str], returns: Any, options: WaitOptions) -> Event:
        origin = self._run.origin()
        return self._on_loop(waiting.next_event(self._run, origin, signals, returns, options))

    @overload
    def call(self, function: Callee[_P, _T], /, *args: _P.args, **kwargs: _P.kwargs) -> _T: ...
    @overload
    def call(self, function: TaskSpec, /, *args: Any, **kwargs: Any) -> Any: ...
    def call(self, function: Callee[..., _T] | TaskSpec, /, *args: Any, **kwargs: Any) -> _T:
        """Run a child task or workflow and return its result: `await ctx.call(pay, order)`, without
        `await` in a sync handler.

        The child is created once, even if the handler restarts. This task suspends while it waits,
        as in `wait`. The child is cancelled with this task, and pauses while this task is dead.
        Raises TaskFailedError or WorkflowFailedError if the child finishes without a result.

        For a task of another program, in any language, pass `TaskSpec(QUEUE, type=NAME)` and either
        one argument or keyword arguments. The result is then plain JSON.
        """
        self._check_process()
        kind = child_handles.kind_of(function, args, kwargs)
        return child_handles.call_blocking(self._run, kind, self._on_loop)

    @overload
    def start(
        self, function: Callee[_P, _T], /, *args: _P.args, **kwargs: _P.kwargs
    ) -> BlockingChildHandle[_T]: ...
    @overload
    def start(
        self, function: TaskSpec, /, *args: Any, **kwargs: Any
    ) -> BlockingChildHandle[Any]: ...
    def start(
        self, function: Callee[..., _T] | TaskSpec, /, *args: Any, **kwargs: Any
    ) -> BlockingChildHandle[_T]:
        """Start a child like `call`, but return its handle without waiting for the result."""
        self._check_process()
        kind = child_handles.kind_of(function, args, kwargs)
        return child_handles.start_blocking(self._run, kind, self._on_loop)

    @overload
    def on_exit(self, task: Callee[_P, Any], /, *args: _P.args, **kwargs: _P.kwargs) -> None: ...
    @overload
    def on_exit(self, task: TaskSpec, /, *args: Any, **kwargs: Any) -> None: ...
    def on_exit(self, task: Callee[..., Any] | TaskSpec, /, *args: Any, **kwargs: Any) -> None:
        """Register a task that cleans up after this run. Do so before acquiring the resource.

        It starts once, when the run has completed or was cancelled, and its steps and called
        children have stopped. A dead run cleans up after its `clean_up_after_ms`, or when it is
        cancelled or purged. Cleanups run one at a time, newest first, and see `ctx.exit_state`."""
        self._check_process()
        cleanup = Cleanup(self._run, child_handles.kind_of(task, args, kwargs), self._on_loop)
        child_handles.blocking(cleanup.start(self._run.origin()))

    def lock(
        self,
        name: str,
        shared: bool = False,
        wait_ms: Duration | None = None,
        *,
        key: str | None = None,
    ) -> AbstractContextManager[TaskLockGrant]:
        """Hold a lock for the duration of a block: `async with ctx.lock("account/7") as grant:`, or
        a plain `with` in a sync handler. It is the lock of `client.locks`, but belongs to this run,
        which keeps it through crashes, retries, waits and deploys. The task suspends while it waits
        for the lock.

        After an exception, the lock is released by the handler's next durable call or its return,
        so a failed attempt keeps it for its retry. A run that ends releases its locks. If it is
        retried after another holder has had one, it parks instead of continuing in that block.

        Raises LockNotAcquiredError after `wait_ms`, where 0 does not wait, and if the run is chosen
        to end a deadlock. `key` tells apart blocks of one lock whose order may differ in a replay.
        """
        self._check_process()
        return BlockingLockBlock(self._run, name, shared, wait_ms, key, self._on_loop)

    def workspace(
        self,
        name: str | None = None,
        ignore: Iterable[str | EllipsisType] | EllipsisType = ...,
        setup: Callable[[Path], object] | None = None,
    ) -> AbstractContextManager[Path]:
        """Return a directory whose files follow the run: `async with ctx.workspace() as root:`, or
        a plain `with` in a sync handler. After a crash, a retry or a wait, on any worker, the next
        step finds what the recorded steps have left there. Using the files outside a step raises
        ReplayError.

        All blocks without a `name` share the run's own workspace. A named one is locked during its
        block, and continues in later runs unless the block raises.

        `ignore` lists the paths that are not stored, as lines of a `.gitignore`. `setup(root)`
        rebuilds those whenever the files have been restored. `...` stands for the defaults, also
        within a list: Python's caches and, with a `setup`, virtual environments and `node_modules`.
        """
        self._check_process()
        return BlockingWorkspaceBlock(self._run, name, ignore, setup, self._on_loop)

    def snapshot_files(self, root: Path) -> FileSnapshot:
        """Return a reference to the files that the recorded steps have left in a workspace. This
        run, its children and its parent can pass it to `restore_files`."""
        self._check_process()
        return blocking(snapshot_files(self._run, root, self._on_loop))

    def restore_files(self, root: Path, snapshot: FileSnapshot) -> None:
        """Replace the files of a workspace by those of a snapshot, once its running steps have
        finished. Raises PermanentError if the task that took the snapshot has been purged."""
        self._check_process()
        blocking(restore_files(self._run, root, snapshot, self._on_loop))

    @contextmanager
    def limit(self, name: str, cost: int = 1) -> Iterator[None]:
        """Hold `cost` units of a named limit for the duration of a block, waiting until they are
        available: `async with ctx.limit("model-api"):`, or a plain `with` in a sync handler. A
        `charge` inside the block replaces the cost.

        A ServiceFault raised out of the block counts toward the limit's circuit breaker. A limit
        that the task was submitted with is already held, and is not acquired again. Raises
        TaskCancelledError if the attempt is cancelled while waiting.
        """
        self.check_cancelled()
        use = limit_use.Use(self._services.limits, self._held, name, cost)
        try:
            self._on_loop(use.take())
            with use.block(self._tell):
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
