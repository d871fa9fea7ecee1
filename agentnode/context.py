"""The context of a handler: what it can ask and report while it runs.

There are two forms with the same names. `TaskContext` is for functions that run in a thread; its
calls block the thread, never the event loop. `AsyncTaskContext` is for coroutines; they await what
needs the cluster.
"""

from __future__ import annotations

import asyncio
import concurrent.futures
import inspect
import json
import os
import threading
from collections.abc import (
    AsyncIterator,
    Awaitable,
    Callable,
    Coroutine,
    Iterable,
    Iterator,
    Mapping,
)
from contextlib import asynccontextmanager, contextmanager
from dataclasses import dataclass, field
from functools import cached_property
from typing import Any, Protocol, TypeVar, TypeVarTuple, Unpack, overload

import structlog

from agentnode import limit_use
from agentnode.calls import Call, call_of, effect_of
from agentnode.children import Children
from agentnode.effects import Announced, Effects
from agentnode.errors import (
    PermanentError,
    ServiceFault,
    SideEffectNotDoneError,
    TaskCancelledError,
)
from agentnode.held import CancelReason, HeldTask
from agentnode.journal import StepJournal
from agentnode.ledger import Recorded, SideEffectLedger
from agentnode.lending import LendSlot, keep_slot
from agentnode.ports import (
    AuthApi,
    FlowsApi,
    Gang,
    Handover,
    JournalApi,
    JournalEntry,
    KvApi,
    LimitsApi,
    OutputApi,
    WaitsApi,
)
from agentnode.prerequisites import Prerequisites
from agentnode.shared_client import SharedBlockingClient, SharedClient
from agentnode.waits import Event, SleepOptions, WaitOptions, Waits, event_of
from coord import clock
from coord.client import Client
from coord.client.shielding import shielded
from coord.client.sync import Client as BlockingClient
from coord.pb.workflow_pb2 import Commit

MAX_CHECKPOINT_BYTES = 1_048_576

_T = TypeVar("_T")
_Ts = TypeVarTuple("_Ts")


class LeaseKeeper(Protocol):
    """The part of the heartbeats that a context talks to."""

    def reported(self, held: HeldTask) -> None: ...

    async def confirm(self, held: HeldTask) -> bool: ...


@dataclass(frozen=True, slots=True)
class ContextServices:
    """The services that the contexts of one worker share."""

    auth: AuthApi
    journal: JournalApi
    kv: KvApi
    limits: LimitsApi
    output: OutputApi
    waits: WaitsApi
    leases: LeaseKeeper
    flows: FlowsApi
    loop: asyncio.AbstractEventLoop
    draining: Callable[[], bool]
    client: Callable[[], Client]
    loop_thread: int = field(default_factory=threading.get_ident)
    # `with lend_slot(held):` lets the worker run another task while the handler waits in the block.
    lend_slot: LendSlot = keep_slot


class BaseContext:
    """One attempt at one task. Attributes can be read from any thread."""

    def __init__(self, held: HeldTask, services: ContextServices) -> None:
        claim = held.claim
        self._held = held
        self._services = services
        self._process = os.getpid()
        ledger = SideEffectLedger(
            services.kv,
            task_id=claim.task_id,
            attempt=claim.attempt,
            fencing_token=claim.fencing_token,
        )
        self._steps = StepJournal(held, services.journal)
        self._effects = Effects(held, services.journal, ledger)
        self._waits = Waits(
            held, services.waits, lambda: self._steps.running_step or self._effects.happening
        )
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
        """Say that this attempt has spent so much of the budget of a limit that the task names. The
        amounts add up, and are charged when the attempt ends. Without any, the budget is charged
        the cost that the task was submitted with."""
        if isinstance(amount, bool) or not isinstance(amount, int):
            raise TypeError(f"amount must be an integer, not {type(amount).__name__}")
        if amount < 0:
            raise ValueError(f"amount must be 0 or more, not {amount}")
        self._check_process()
        self._held.charge(limit, amount)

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
        return self._held.cancelled.is_set() or clock.now_s() >= self._held.lease_expires

    def check_cancelled(self) -> None:
        """Raise TaskCancelledError if this attempt was given up."""
        if self.is_cancelled:
            reason = self._held.cancel_reason or CancelReason.LEASE_LOST
            detail = self._held.cancel_detail
            raise TaskCancelledError(f"{reason}: {detail}" if detail else str(reason))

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

    async def _until(
        self, signals: tuple[str, ...], **options: Unpack[WaitOptions]
    ) -> JournalEntry:
        """Return how a wait has ended. What was saved before it is durable then."""
        if self._held.has_checkpoint:
            await self._confirm()
        return await self._waits.until(signals, options)

    async def _event(
        self, signals: tuple[str, ...], returns: Any, **options: Unpack[WaitOptions]
    ) -> Event:
        """Return the signal that ends a wait. One with a wrong value makes the task dead, but only
        once: if somebody retries the task, it waits for another signal in place of that one."""
        entry = await self._until(signals, **options)
        while True:
            try:
                return event_of(entry, returns)
            except PermanentError as error:
                if not await self._steps.note(f"{entry.key}:refused", str(error)):
                    raise
            options["key"] = f"{entry.key}:again"
            entry = await self._until(signals, **options)

    async def _credential(self, roles: Iterable[str]) -> str:
        wanted = [roles] if isinstance(roles, str) else list(roles)
        return (await self._services.auth.create_task_token(self._held.claim, roles=wanted)).text

    async def _confirm(self) -> None:
        # A cancelled handler may do this too while the lease holds: its last checkpoint is worth
        # keeping.
        while not await self._services.leases.confirm(self._held):
            if self._held.lost or self._held.cancelled.is_set():
                raise TaskCancelledError("the checkpoint could not be stored")
            await asyncio.sleep(0.1)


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
        self, function: Callable[[Unpack[_Ts]], _T], *args: *_Ts, key: str | None = None
    ) -> _T:
        """Call a function, and record its outcome in the journal of the task. When the handler
        starts again, on whatever worker, the step returns the outcome without calling it.

        The outcome is bytes or JSON, and is returned as the function's return annotation says. A
        step whose function raises is not recorded. Steps are known by the name of the function and
        its arguments. Pass a `key` for arguments that are not plain data, or to have one outcome
        however often the step is called. The same step twice at once raises StepRunningError."""
        self.check_cancelled()
        call, steps = call_of(function, args, key), self._steps
        with steps.running(call) as known_as:
            if steps.may_have(known_as):
                self._on_loop(steps.read_rest())
            outcome = steps.outcome(known_as)
            if outcome is None:
                done = call.encode(function(*args))
                outcome = self._on_loop(steps.record(known_as, done))
            value: _T = call.decode(outcome)
            return value

    @overload
    def once(self, name: str, act: Callable[[], _T], /, *, repeatable: bool = False) -> _T: ...
    @overload
    def once(
        self,
        act: Callable[[Unpack[_Ts]], _T],
        /,
        *args: *_Ts,
        key: str,
        repeatable: bool = False,
    ) -> _T: ...
    def once(  # type: ignore[misc]  # mypy cannot compare *args with the second form
        self, act: Any, /, *args: Any, key: str | None = None, repeatable: bool = False
    ) -> Any:
        """Call a function at most once for this task, over all its attempts, and return its
        outcome: `ctx.once(refund, order, key=order.id)`. The key distinguishes the effects of one
        task. `ctx.once(key, act)` does the same with a function that has no arguments.

        The outcome is recorded as that of a step, and a repeat returns it without acting. If an
        earlier attempt began and never finished, the call raises UnfinishedSideEffectError, or acts
        again if `repeatable`. An exception from the function leaves the effect unfinished, except
        SideEffectNotDoneError, which takes the announcement back."""
        self.check_cancelled()
        call, act = effect_of(act, args, key)
        entry = self._on_loop(self._effects.begin(call, repeatable=repeatable))
        if isinstance(entry, Recorded):
            return entry.value
        if self.is_cancelled:
            self._on_loop(self._effects.abandon(entry))
            self.check_cancelled()
        try:
            with self._effects.acting(call):
                value = act()
        except SideEffectNotDoneError:
            self._on_loop(self._effects.abandon(entry))
            raise
        return self._on_loop(self._effects.finish(entry, value))

    @overload
    def wait(self, signal: str, *, returns: type[_T], **options: Unpack[WaitOptions]) -> _T: ...
    @overload
    def wait(self, signal: str, **options: Unpack[WaitOptions]) -> Any: ...
    def wait(self, signal: str, *, returns: Any = Any, **options: Unpack[WaitOptions]) -> Any:
        """Wait for a signal (`client.tasks.signal`, `coord task signal`), and return its value.

        A signal that has come before is there at once. Otherwise the handler ends here, and its
        task waits without a worker, at no cost, for as long as that takes. When the signal comes,
        the handler starts again from its top, on whatever worker, and this call returns. So code
        around steps runs again.

        `returns` is the type of the value: plain JSON by default, or bytes, a dataclass, a pydantic
        model. Raises WaitTimeoutError when `timeout_ms` is over; 0 only looks whether there is a
        signal. Waits are known by the names of their signals, and by their order among those with
        the same names; a `key` names one for itself. With `keep_concurrency`, no other task gets
        the concurrency key of this one meanwhile. Raises RuntimeError while a step or an effect of
        the handler is running."""
        return self.wait_any(signal, returns=returns, **options).value

    def wait_any(self, *signals: str, returns: Any = Any, **options: Unpack[WaitOptions]) -> Event:
        """Wait for the first of several signals, and return it as (name, value); see `wait`."""
        self.check_cancelled()
        return self._on_loop(self._event(signals, returns, **options))

    def sleep(self, duration_ms: int, **options: Unpack[SleepOptions]) -> None:
        """Wait for a time, as `wait` does for a signal: the task has no worker meanwhile. For less
        than some seconds, `time.sleep` is quicker."""
        self.check_cancelled()
        self._on_loop(self._until((), timeout_ms=duration_ms, **options))

    @contextmanager
    def limit(self, name: str, cost: int = 1) -> Iterator[None]:
        """Hold a named limit while the block runs: `with ctx.limit("model-api"): ...`. Blocks until
        it has room, and takes `cost` of it.

        A ServiceFault that leaves the block counts for the limit's breaker. Limits that the task
        was submitted with are its own already, and take nothing more here. Raises
        TaskCancelledError if the attempt is given up meanwhile."""
        self.check_cancelled()
        held, limits, use = self._held, self._services.limits, self._held.new_use()
        succeeded: bool | None = None
        try:
            self._on_loop(limit_use.take(limits, held, name, cost, use))
            yield
            succeeded = True
        except ServiceFault:
            succeeded = False
            raise
        finally:
            self._on_loop(limit_use.give_back(limits, held, name, use, succeeded))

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

    @overload
    async def step(
        self,
        function: Callable[[Unpack[_Ts]], Awaitable[_T]],
        *args: *_Ts,
        key: str | None = None,
    ) -> _T: ...
    @overload
    async def step(
        self, function: Callable[[Unpack[_Ts]], _T], *args: *_Ts, key: str | None = None
    ) -> _T: ...
    async def step(
        self, function: Callable[[Unpack[_Ts]], Any], *args: *_Ts, key: str | None = None
    ) -> Any:
        """Do the same as `TaskContext.step`, with a coroutine function, or with a plain one that
        does not block."""
        self.check_cancelled()
        call, steps = call_of(function, args, key), self._steps
        with steps.running(call) as known_as:
            if steps.may_have(known_as):
                await steps.read_rest()
            outcome = steps.outcome(known_as)
            if outcome is None:
                done = call.encode(await _result(function(*args)))
                outcome = await shielded(steps.record(known_as, done))
            return call.decode(outcome)

    @overload
    async def once(
        self, name: str, act: Callable[[], Awaitable[_T]], /, *, repeatable: bool = False
    ) -> _T: ...
    @overload
    async def once(
        self,
        act: Callable[[Unpack[_Ts]], Awaitable[_T]],
        /,
        *args: *_Ts,
        key: str,
        repeatable: bool = False,
    ) -> _T: ...
    async def once(  # type: ignore[misc]  # as above
        self, act: Any, /, *args: Any, key: str | None = None, repeatable: bool = False
    ) -> Any:
        """Do the same as `TaskContext.once`, with a coroutine function."""
        self.check_cancelled()
        call, act = effect_of(act, args, key)
        entry = await self._begin(call, repeatable)
        if isinstance(entry, Recorded):
            return entry.value
        if self.is_cancelled:
            await self._effects.abandon(entry)
            self.check_cancelled()
        try:
            with self._effects.acting(call):
                value = await _result(act())
        except SideEffectNotDoneError:
            await shielded(self._effects.abandon(entry))
            raise
        return await shielded(self._effects.finish(entry, value))

    @overload
    async def wait(
        self, signal: str, *, returns: type[_T], **options: Unpack[WaitOptions]
    ) -> _T: ...
    @overload
    async def wait(self, signal: str, **options: Unpack[WaitOptions]) -> Any: ...
    async def wait(self, signal: str, *, returns: Any = Any, **options: Unpack[WaitOptions]) -> Any:
        """Do the same as `TaskContext.wait`."""
        return (await self.wait_any(signal, returns=returns, **options)).value

    async def wait_any(
        self, *signals: str, returns: Any = Any, **options: Unpack[WaitOptions]
    ) -> Event:
        """Do the same as `TaskContext.wait_any`."""
        self.check_cancelled()
        return await self._event(signals, returns, **options)

    async def sleep(self, duration_ms: int, **options: Unpack[SleepOptions]) -> None:
        """Do the same as `TaskContext.sleep`. For less than some seconds, `asyncio.sleep` is
        quicker."""
        self.check_cancelled()
        await self._until((), timeout_ms=duration_ms, **options)

    @asynccontextmanager
    async def limit(self, name: str, cost: int = 1) -> AsyncIterator[None]:
        """Do the same as `TaskContext.limit`, for `async with`."""
        self.check_cancelled()
        held, limits, use = self._held, self._services.limits, self._held.new_use()
        succeeded: bool | None = None
        try:
            await limit_use.take(limits, held, name, cost, use)
            yield
            succeeded = True
        except ServiceFault:
            succeeded = False
            raise
        finally:
            await shielded(limit_use.give_back(limits, held, name, use, succeeded))

    async def _begin(self, call: Call, repeatable: bool) -> Recorded | Announced:
        """Announce an effect. If the call is cancelled half-way, the announcement may be recorded
        already; it is taken back then, because nobody has acted."""
        begun = asyncio.ensure_future(self._effects.begin(call, repeatable=repeatable))
        try:
            return await shielded(begun)
        except asyncio.CancelledError:
            entry = await begun
            if isinstance(entry, Announced):
                await self._effects.abandon(entry)
            raise


async def _result(value: Any) -> Any:
    """Return what a function has returned, or what that gives when it is awaited."""
    return await value if inspect.isawaitable(value) else value
