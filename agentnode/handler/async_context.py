"""The context of an async handler, which awaits the calls that need the cluster."""

from __future__ import annotations

import asyncio
from collections.abc import (
    AsyncIterator,
    Awaitable,
    Callable,
    Coroutine,
    Iterable,
    Mapping,
    Sequence,
)
from contextlib import asynccontextmanager
from datetime import datetime
from functools import cached_property
from random import Random
from typing import Any, ParamSpec, TypeVar, Unpack, overload
from uuid import UUID

from agentnode.base import limits as limit_use
from agentnode.base.durations import Duration
from agentnode.handler import child_handles
from agentnode.handler.approvals import Approval
from agentnode.handler.base_context import BaseContext
from agentnode.handler.board import TaskBoard
from agentnode.handler.board_calls import BoardCalls
from agentnode.handler.child_handles import Callee, ChildHandle
from agentnode.handler.messages import REQUEST_TIMEOUT_MS, Message, Messages, watched
from agentnode.handler.nondeterminism.values import RecordedValues
from agentnode.handler.shared_client import SharedClient
from agentnode.replay import signals as waiting
from agentnode.replay.batches import burst_of
from agentnode.replay.branches import Origin
from agentnode.replay.calls import effect_of, step_of
from agentnode.replay.coroutines import DurableCall
from agentnode.replay.events import Event, SleepOptions, WaitOptions
from agentnode.replay.patches import patched
from agentnode.replay.unawaited import ApprovalCoroutine, returns_coroutine
from coord.client import Client, Published, TaskSpec
from coord.client.shielding import shielded

_P = ParamSpec("_P")
_T = TypeVar("_T")


class AsyncTaskContext(BaseContext):
    """The context of an async handler. When its attempt is cancelled, the handler is cancelled like
    any asyncio task."""

    _new_call: Callable[..., DurableCall] = DurableCall  # middleware replaces it

    @cached_property
    def client(self) -> Client:
        """The worker's client. Its calls are not recorded, so outside a step they run again when
        the handler restarts. Only fetches from a subscription are replayed."""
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
    @returns_coroutine
    def step(
        self, function: Callable[..., Any], *args: Any, key: str | None = None, **kwargs: Any
    ) -> Coroutine[Any, Any, Any]:
        """Run a function as a durable step, whose recorded outcome is returned when the handler
        restarts. Accepts a coroutine function, or a plain function that does not block. Concurrent
        steps finish in the same order on every replay. See `TaskContext.step`."""
        origin = self._run.origin(function)
        return self._run.to_await(self._step(origin, function, args, kwargs, key), origin)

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
        origin = self._run.origin()
        return self._run.to_await(self._once(origin, act, args, kwargs, key, repeatable), origin)

    @returns_coroutine
    def now(self) -> Coroutine[Any, Any, datetime]:
        """Return the current time in UTC, and the same time on replay. See `TaskContext.now`."""
        return RecordedValues(self._run).now()

    @returns_coroutine
    def uuid(self) -> Coroutine[Any, Any, UUID]:
        """Return a random UUID, and the same one on replay. See `TaskContext.uuid`."""
        return RecordedValues(self._run).uuid()

    @returns_coroutine
    def random(self) -> Coroutine[Any, Any, Random]:
        """Return a random number generator with a recorded seed. See `TaskContext.random`."""
        return RecordedValues(self._run).random()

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
    def approve(
        self, name: str, content: _T, roles: Iterable[str] = (), timeout_ms: Duration | None = None
    ) -> Coroutine[Any, Any, _T]:
        """Ask a person to approve `content`, and return what they approved. Cancelling the call
        withdraws the request. See `TaskContext.approve`."""
        call = watched(self._run, Approval(self._run).approve(name, content, roles, timeout_ms))
        return ApprovalCoroutine(call, self._run.mistakes.append)

    @returns_coroutine
    def sleep(
        self, duration_ms: Duration, **options: Unpack[SleepOptions]
    ) -> Coroutine[Any, Any, None]:
        """Sleep durably, suspending the task as `wait` does. For delays of a few seconds or less,
        `asyncio.sleep` is cheaper. See `TaskContext.sleep`."""
        return waiting.sleep(self._run, self._run.origin(), {**options, "timeout_ms": duration_ms})

    @returns_coroutine
    def send(
        self, mailbox: str, value: Any, *, message_id: str = "", key: str | None = None
    ) -> Coroutine[Any, Any, Published]:
        """Send a message to a mailbox, once. See `TaskContext.send`."""
        return watched(self._run, Messages(self._run).send(mailbox, value, message_id, key))

    @returns_coroutine
    def broadcast(
        self, group: str, value: Any, *, message_id: str = "", key: str | None = None
    ) -> Coroutine[Any, Any, int]:
        """Send a message to every mailbox of a group, once. See `TaskContext.broadcast`."""
        return watched(self._run, Messages(self._run).broadcast(group, value, message_id, key))

    @returns_coroutine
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
    @returns_coroutine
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
    @returns_coroutine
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
    @returns_coroutine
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
    @returns_coroutine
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

    @returns_coroutine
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
    @returns_coroutine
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
    @returns_coroutine
    def start(
        self, function: Callee[..., _T] | TaskSpec, /, *args: Any, **kwargs: Any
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
        return await self._new_call(self._run, call, origin).step()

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
        call = effect_of(act, args, kwargs, key)
        return await self._new_call(self._run, call, origin).once(repeatable)
