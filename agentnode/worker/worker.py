"""The worker. It takes tasks from the work stream while slots are free, runs them, and settles
their outcomes.

A task arrives, and the heartbeats keep its lease while the handler runs. Then its outcome is
settled: the task is committed, failed or given back. That frees the slot. The result and the free
slot travel together, so a slot that is always busy costs one round trip a task. A lost lease, which
the stream reports at once, or a time-out cancels the handler. A slot stays taken until its handler
has really ended. So a handler that ignores its cancellation costs a slot, but never causes an
overload.

A worker that stops takes no more tasks. Handlers may finish within the drain time-out. Those that
still run then are cancelled; their checkpoints are stored and their tasks given back, which does
not count as an attempt.

An attempt with locks is settled only when its work has stopped (`agentnode.base.work.activity`).
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Coroutine, Sequence
from contextlib import nullcontext
from typing import Any, Protocol, TypeVar, cast

from agentnode.base.held import CancelReason, HeldTask, Loss, margin_s
from agentnode.base.lending import Lender
from agentnode.base.live_waits import LiveWaits
from agentnode.base.logs import escape_by_default, get_logger
from agentnode.base.lost_hooks import warn_of_lost_hooks
from agentnode.base.outage import Outage
from agentnode.base.outcome import Failed, Outcome, Stopped, describe
from agentnode.base.ports import (
    AuthApi,
    BlobsApi,
    CoordError,
    EndingTask,
    JournalApi,
    KvApi,
    LostTask,
    TasksApi,
    WorkerLimitsApi,
    WorkersApi,
    WorkflowsApi,
)
from agentnode.base.tracing import attempt_span, note_ending
from agentnode.base.version import running_as
from agentnode.base.work.loops import tracking_work
from agentnode.config import WorkerConfig
from agentnode.errors import ClusterUnreachableError, WorkerRefusedError
from agentnode.handler.charging import Reporter
from agentnode.handler.context import ContextServices
from agentnode.runners.in_process import Runner
from agentnode.worker.heartbeat import Heartbeats, is_late
from agentnode.worker.lease_keeper_client import KeeperProcess
from agentnode.worker.mailbox_agents import declare_agents
from agentnode.worker.offer import Offer
from agentnode.worker.pinned_runs import warn_of_unserved_runs
from agentnode.worker.queue_events import EventsDeclarer
from agentnode.worker.schedules import store_schedules
from agentnode.worker.settlement import Ending, Settlement
from agentnode.worker.startup import (
    RETRY_S,
    claim_stored_data,
    keeps_waiting,
    warn_of_nondeterminism,
)
from agentnode.worker.subscribers import serve_subscribers
from agentnode.worker.task_types import TypeDeclarer
from agentnode.workspace.disk import remove_leftovers
from coord.client import Client, TaskHandle, TaskState
from coord.client.deployment_types import PINS_LABEL, AppVersion
from coord.common import clock
from coord.common.causes import TIMEOUTS
from coord.common.tracing.active import active_tracer
from coord.core.base.levels import LOWEST_LEVEL

# The time for giving tasks back, on top of the time in which handlers clean up.
_GIVE_BACK_S = 3.0
_DECLARE_S = 3.0
_POLL_S = 0.05
_EXIT_RETRY_S = 1.0
_REQUESTS_POLL_S = 5.0
_LAST_WRITES_S = 60.0  # effects are reported for 30 s after the loss of a lease
_LEVEL_TOO_LOW = (
    f"this worker needs a cluster at feature level {LOWEST_LEVEL} or later: upgrade the nodes and "
    "raise the level first (docs/operations/upgrading.md)"
)
_UNTRACED = nullcontext()
_T = TypeVar("_T")

AttemptObserver = Callable[[HeldTask, Ending, float], None]
"""Receives each attempt that has ended, with its duration in seconds."""


class WorkerClient(Protocol):
    """The part of `coord.client.Client` that a worker uses."""

    @property
    def tasks(self) -> TasksApi: ...
    @property
    def workers(self) -> WorkersApi: ...
    @property
    def journal(self) -> JournalApi: ...
    @property
    def kv(self) -> KvApi: ...
    @property
    def limits(self) -> WorkerLimitsApi: ...
    @property
    def workflows(self) -> WorkflowsApi: ...
    @property
    def auth(self) -> AuthApi: ...
    @property
    def blobs(self) -> BlobsApi: ...
    def report_stuck(self, task_ids: Sequence[str]) -> None: ...


class Worker:
    """A worker that claims and runs tasks. Start it with `run` and shut it down with `stop`. Call
    all methods on the same event loop."""

    def __init__(
        self,
        client: WorkerClient,
        runner: Runner,
        config: WorkerConfig,
        *,
        keeper: KeeperProcess | None = None,
    ) -> None:
        escape_by_default()
        self._client = client
        self._runner = runner
        self.on_attempt: AttemptObserver | None = None
        # Ends the process if that stops the work of these attempts. Otherwise a drain waits for it.
        self._exit: Callable[[list[HeldTask]], Awaitable[None]] | None = None
        self._config = config
        self._slots = config.slots
        self._settled_at_s = float("-inf")  # when it last ran out of tasks
        self._work = client.tasks.work(
            config.queues,
            slots=config.slots,
            lease_ttl_ms=config.lease_ttl_ms,
            worker=config.name,
            on_lost=self._lost,
            on_ending=self._ending,
            on_trouble=self._in_trouble,
            on_connected=self._connected,
            on_hold=self._hold_changed,
            on_pause=self._pause_changed,
        )
        self._heartbeats = Heartbeats(
            self._work, checkpoint_delay_ms=config.checkpoint_delay_ms, keeper=keeper
        )
        self._settlement = Settlement(client, self._work, self._heartbeats)
        types, version = runner.types(config.queues), getattr(runner, "version", "")
        self._offer = Offer(client.workers, types, config.labels, config.resources, version)
        # A stand-in that has only the parts of `WorkerClient` cannot declare.
        registry = getattr(runner, "registry", None) if hasattr(client, "_core") else None
        self._registry = registry
        self._types = TypeDeclarer(cast(Client, client), registry, config.queues)
        self._events = EventsDeclarer(cast(Client, client), registry, config.queues)
        self._version = AppVersion(version, tuple(config.queues), tuple(types)) if version else None
        self._stop = asyncio.Event()
        self._stop_now = asyncio.Event()
        self._has_connected = asyncio.Event()
        self._declaring: list[asyncio.Task[None]] = []
        self._attempts: set[asyncio.Task[None]] = set()
        self._handlers: set[asyncio.Task[Outcome]] = set()
        self._unsettled: dict[tuple[str, int], HeldTask] = {}
        self._debugged_s = 0.0  # the time spent at breakpoints, which a `PauseGuard` counts
        self._charges = Reporter(client.limits, self._unsettled)
        self._live_waits = LiveWaits(self._work, self._charges.report)
        self._all_settled = asyncio.Event()
        self._all_settled.set()
        self._stuck: dict[tuple[str, int], str] = {}  # tasks whose handlers do not end
        self._restart_timer: asyncio.TimerHandle | None = None
        self._wants_restart = False
        self._is_retired = False
        self._jobs: Sequence[asyncio.Task[None]] = ()  # they act on the registry's declarations
        self._is_connected = False
        self._trouble: CoordError | None = None
        self._log = get_logger("agentnode.worker").bind(worker=config.name)
        self._outage = Outage(
            self._log, "connection lost", "still no connection", "connected again"
        )

    def stop(self) -> None:
        """Start a graceful shutdown. A second call cancels the running handlers and stops the
        worker immediately."""
        if self._stop.is_set():
            self._stop_now.set()
        self._stop.set()

    def _retire(self) -> None:
        """Leave new tasks and messages to a successor, and stop when the running tasks end."""
        self._is_retired = True
        self._stop.set()
        for job in self._jobs:
            job.cancel()

    @property
    def running(self) -> int:
        """The number of occupied slots."""
        return self._work.in_use

    @property
    def stuck(self) -> int:
        """The number of slots whose handlers ignore their cancellation."""
        return len(self._stuck)

    @property
    def is_connected(self) -> bool:
        """True while the worker has a stream to a node."""
        return self._is_connected

    @property
    def wants_restart(self) -> bool:
        """True if the worker stopped because all of its slots were stuck."""
        return self._wants_restart

    async def run(self) -> None:
        """Process tasks until stopped, and return once every claimed task is settled or released.

        Raises WorkerRefusedError if the cluster rejects the worker, and ClusterUnreachableError if
        no node responds within `connect_timeout_ms` at startup.
        """
        registry = getattr(self._runner, "registry", None)
        warn_of_nondeterminism(registry)
        warn_of_lost_hooks()
        remove_leftovers()
        with running_as(self._version), tracking_work():
            await self._run()

    async def _ready(self) -> None:
        """Wait until the worker takes tasks and has made its declarations. It retries a refused
        declaration indefinitely, so that part of the wait is limited."""
        await self._has_connected.wait()
        await asyncio.wait(self._declaring, timeout=_DECLARE_S)

    async def _once_offered(self, job: Callable[[Client, _T], Awaitable[None]], given: _T) -> None:
        """The offer tells the cluster which application a version belongs to. A worker that is
        refused must not store schedules or take messages."""
        await self._types.admitted.wait()
        if self._version is not None:
            await self._offer.settled.wait()
        await job(cast(Client, self._client), given)

    async def _run(self) -> None:
        services = ContextServices(
            auth=self._client.auth,
            journal=self._client.journal,
            kv=self._client.kv,
            limits=self._client.limits,
            output=self._work,
            waits=self._work,
            leases=self._heartbeats,
            loop=asyncio.get_running_loop(),
            draining=self._stop.is_set,
            flows=self._client.workflows,
            client=lambda: cast(Client, self._client),
            lend_slot=Lender(asyncio.get_running_loop(), self._lend_slot).lent,
            live_waits=self._live_waits,
        )
        describing = asyncio.create_task(self._types.run())
        routing = asyncio.create_task(self._events.run(self._offer.settled))
        offering = asyncio.create_task(self._offer.run())
        schedules = getattr(self._runner, "schedules", {})
        storing = asyncio.create_task(self._once_offered(store_schedules, schedules))
        agents = [
            one
            for one in getattr(self._runner, "mailboxes", ())
            if one.spec.queue in self._config.queues
        ]
        declaring = asyncio.create_task(self._once_offered(declare_agents, agents))
        subscribers = getattr(self._runner, "subscribers", ())
        subscribers = [one for one in subscribers if one.queue in self._config.queues]
        dispatching = asyncio.create_task(self._once_offered(serve_subscribers, subscribers))
        owning = asyncio.create_task(self._once_offered(claim_stored_data, self._registry))
        self._declaring = [storing, declaring]
        self._jobs = describing, routing, owning, storing, declaring, dispatching
        try:
            await self._first_offer(offering)
            await self._serve(self._charges.serving(services), offering)
        finally:
            self._charges.close()
            await _end(offering, *self._jobs)

    async def _first_offer(self, offering: asyncio.Task[None]) -> None:
        """Wait until the cluster knows what this worker offers, before it claims anything."""
        limit_s = self._config.connect_timeout_ms / 1000
        while True:
            await _first(offering, self._offer.settled.wait(), self._stop.wait(), timeout_s=limit_s)
            if offering.done():
                offering.result()
            if self._offer.settled.is_set() or self._stop.is_set():
                break
            if not keeps_waiting(self._client, self._offer.trouble):
                why = self._offer.trouble or "no response"
                raise ClusterUnreachableError(f"no node accepted the worker's registration: {why}")
            limit_s = max(limit_s, RETRY_S)
        for tried in self._types.tried, self._events.tried:
            if not tried.is_set():
                await _first(tried.wait(), self._stop.wait(), timeout_s=limit_s)
        if (refusal := self._types.refusal or self._events.refusal) is not None:
            raise refusal
        self._types.admitted.set()

    async def _serve(self, services: ContextServices, offering: asyncio.Task[None]) -> None:
        async with self._work:
            heartbeats = asyncio.create_task(self._heartbeats.run())
            taking = asyncio.create_task(self._take_all(services))
            stopping = asyncio.create_task(self._stop.wait())
            queues, slots = list(self._config.queues), self._config.slots
            self._log.info("worker started", queues=queues, slots=slots)
            if PINS_LABEL not in self._config.labels and hasattr(self._client, "deployments"):
                warning = warn_of_unserved_runs(cast(Client, self._client), self._config)
                self._jobs = *self._jobs, asyncio.create_task(warning)
            try:
                await asyncio.wait(
                    {heartbeats, taking, stopping, offering}, return_when=asyncio.FIRST_COMPLETED
                )
                self._stop.set()
                await self._drain(taking)
            finally:
                for held in self._unsettled.values():
                    held.activity.abandon()
                await _end(taking, stopping, *self._handlers, *self._attempts)
                await _end(heartbeats)
        for task in (heartbeats, taking, offering):
            if task.done() and not task.cancelled():
                task.result()
        self._log.info("worker stopped")

    async def _take_all(self, services: ContextServices) -> None:
        """Start every task that arrives, until no more can arrive."""
        try:
            await self._first_contact()
            async for claim in self._work:
                age_s = clock.now_s() - claim.claimed_at_s
                since = asyncio.get_running_loop().time() - age_s
                held = HeldTask(claim, lease_start=since)
                if claim.feature_level < LOWEST_LEVEL:  # such a cluster ignores what it lacks
                    await self._settlement.give_back(held)
                    raise WorkerRefusedError(_LEVEL_TOO_LOW)
                await self._take(held, services)
        except CoordError as error:
            raise WorkerRefusedError(f"the cluster refused to assign work: {error}") from error

    async def _first_contact(self) -> None:
        try:
            async with asyncio.timeout(self._config.connect_timeout_ms / 1000):
                await self._work.connected()
        except TimeoutError:
            if keeps_waiting(self._client, self._trouble):
                return  # the stream keeps connecting
            why = self._trouble or "no response"
            raise ClusterUnreachableError(f"no node of the cluster answers: {why}") from None

    def _lend_slot(self, held: HeldTask, lent: bool) -> None:
        self._work.lend_slot(held.claim, lent)
        self._live_waits.assign_slots()

    def _lost(self, lost: LostTask) -> None:
        """Cancel the handler of a task whose lease is over, as the stream reports."""
        state = lost.state.name.lower()
        detail = f"{state}: {lost.reason}" if lost.reason else state
        loss = Loss.TIMED_OUT if lost.cause in TIMEOUTS else Loss.OTHER
        if lost.state is TaskState.CANCELLED:  # its cause may be that of an earlier attempt
            loss = Loss.CANCELLED
        self._heartbeats.lost(lost.task_id, lost.fencing_token, detail, loss)

    def _ending(self, ending: EndingTask) -> None:
        """Tell a handler that its workflow is being stopped, as the stream reports."""
        held = self._unsettled.get((ending.task_id, ending.fencing_token))
        if held is not None:
            ends_at = asyncio.get_running_loop().time() + ending.grace_ms / 1000
            held.end_by(ends_at, ending.reason)

    def _pause_changed(self, task: TaskHandle, is_paused: bool) -> None:
        if (held := self._unsettled.get((task.task_id, task.fencing_token))) is not None:
            held.is_paused = is_paused
            if held.on_pause is not None:
                held.on_pause()

    def _in_trouble(self, error: CoordError) -> None:
        self._trouble, self._is_connected = error, False
        self._outage.failed(error)

    def _connected(self) -> None:
        self._trouble, self._is_connected = None, True
        self._has_connected.set()
        self._outage.worked()
        self._types.connected()

    def _hold_changed(self, is_on_hold: bool) -> None:
        if is_on_hold:
            why = "it was restored, and assigns no tasks until `coord cluster resume`"
            self._log.warning("cluster is on hold", why=why)
        else:
            self._log.info("cluster was resumed")

    async def _take(self, held: HeldTask, services: ContextServices) -> None:
        if self._stop.is_set():
            # The task arrived while the worker is leaving. Give it back untouched.
            await self._settlement.give_back(held)
            return
        self._unsettled[held.key] = held
        held.activity.limit_s = self._config.stop_timeout_ms / 1000
        self._heartbeats.add(held)  # at once: news of its loss may come in this turn of the loop
        self._all_settled.clear()
        task = asyncio.create_task(self._attempt(held, services))
        self._attempts.add(task)
        task.add_done_callback(self._attempt_ended)

    def _attempt_ended(self, task: asyncio.Task[None]) -> None:
        self._attempts.discard(task)
        if not task.cancelled() and task.exception() is not None:
            self._log.error("attempt failed unexpectedly", exc_info=task.exception())

    async def _attempt(self, held: HeldTask, services: ContextServices) -> None:
        """Handle a task from its arrival until its slot is free."""
        handler = None
        try:
            tracer = active_tracer()
            with _UNTRACED if tracer is None else attempt_span(tracer, held, self._config.name):
                handler = await self._run_and_settle(held, services)
            if handler is not None and not handler.done():
                await self._wait_for_stuck(held, handler)
                await self._charges.report(held)
            held.drop_callbacks()
        finally:
            self._offer.handler_ended(held)
            self._work.free_slot(held.claim)
            if self._live_waits.continued:
                self._live_waits.ended(held)

    async def _wait_for_stuck(self, held: HeldTask, handler: asyncio.Task[Outcome]) -> None:
        """Wait for a handler that ignores its cancellation. It keeps its slot, and everybody can
        see that. One whose last writes wait out an outage is not stuck."""
        while held.requests_in_flight and not handler.done():
            await asyncio.wait({handler}, timeout=_REQUESTS_POLL_S)
        if handler.done():
            return
        claim, event = held.claim, "handler ignores its cancellation and keeps its slot"
        advice = {"remedy": "give its blocking calls a timeout, or use an async client or ctx.exec"}
        if held.has_handler_ended:
            await asyncio.wait({handler}, timeout=_LAST_WRITES_S)
            if handler.done():
                return
            event = "handler has ended, but its cleanup has not finished and keeps its slot"
            advice = {}
        self._log.warning(event, **held.log_fields, type=claim.type, **advice)
        self._stuck[held.key] = claim.task_id
        self._stuck_changed()
        try:
            await asyncio.wait({handler})
        finally:
            del self._stuck[held.key]
            self._stuck_changed()

    def _stuck_changed(self) -> None:
        self._client.report_stuck(list(self._stuck.values()))
        self._resized(self._slots)

    def _resized(self, slots: int) -> None:
        """Note the number of slots, and schedule a restart while all of them are stuck."""
        self._slots = slots
        after_ms = self._config.restart_stuck_after_ms
        if len(self._stuck) < slots or not after_ms:
            if self._restart_timer is not None:
                self._restart_timer.cancel()
                self._restart_timer = None
        elif self._restart_timer is None:
            loop = asyncio.get_running_loop()
            self._restart_timer = loop.call_later(after_ms / 1_000, self._restart)

    def _restart(self) -> None:
        self._log.error(
            "all slots are stuck; the worker exits so that it can be restarted",
            task_ids=list(self._stuck.values()),
        )
        self._wants_restart = True
        self.stop()
        self.stop()

    async def _run_and_settle(
        self, held: HeldTask, services: ContextServices
    ) -> asyncio.Task[Outcome] | None:
        """Run a task and settle its outcome. Return the handler, or None if it was not started."""
        claim, about = held.claim, held.log_fields
        loop = asyncio.get_running_loop()
        try:
            if not await self._is_ours(held):
                self._log.warning("claim arrived too late", **about)
                await self._settlement.confirm_stop(held)
                return None
            if self._live_waits.continued and not await self._live_waits.admit(held):
                held.settling = True
                await self._settlement.give_back(held)
                return None
            token = claim.fencing_token
            self._log.debug("task started", **about, type=claim.type, fencing_token=token)
            started_at = loop.time()
            handler = self._start(held, services)
            outcome = await self._outcome(held, handler)
            held.settling, held.has_failed = True, isinstance(outcome, Failed)
            if not handler.done():
                self._work.keep_slot(claim)
            ending = await self._settle(held, outcome)
            elapsed_ms = round((loop.time() - started_at) * 1000)
            if self.on_attempt is not None:
                self.on_attempt(held, ending, loop.time() - started_at)
            facts = {**about, "elapsed_ms": elapsed_ms, **ending.facts}
            self._log.log(ending.level, ending.event, **facts)
            if held.span is not None:
                note_ending(held.span, ending.event, facts)
            return handler
        finally:
            self._heartbeats.remove(held)
            self._unsettled.pop(held.key, None)
            if not self._unsettled:
                self._settled_at_s = loop.time()
                self._all_settled.set()

    async def _settle(self, held: HeldTask, outcome: Outcome) -> Ending:
        await self._charges.report(held)
        try:
            return await self._settlement.settle(held, outcome)
        except Exception as error:
            # Whatever the handler has left behind, the task must not stay without an owner.
            failed = Failed(f"the outcome could not be reported: {describe(error)}")
            return await self._settlement.settle(held, failed)

    async def _is_ours(self, held: HeldTask) -> bool:
        """Return whether the claim still holds. The cluster is asked if its answer took most of the
        lease, as in a failover."""
        if held.lost:
            return False
        return not is_late(held) or await self._heartbeats.confirm_claim(held)

    def _start(self, held: HeldTask, services: ContextServices) -> asyncio.Task[Outcome]:
        handler = asyncio.create_task(self._runner.run(held, services))
        self._handlers.add(handler)
        handler.add_done_callback(self._handlers.discard)
        limits_ms = [self._runner.timeout_ms(held), held.claim.attempt_timeout_ms]
        limit_ms = min((limit for limit in limits_ms if limit), default=0)
        if limit_ms:
            held.has_timeout = True
            self._time_out(limit_ms / 1000, handler, held, limit_ms)
        held.on_end_by(lambda: _cancel_in_time(handler, held))
        return handler

    def _time_out(
        self, left_s: float, handler: asyncio.Task[Outcome], held: HeldTask, limit_ms: int
    ) -> None:
        """Cancel a handler after this time, not counting the time spent at breakpoints. The
        limit starts again after a live wait, as it does after a suspension."""
        before_s = self._debugged_s

        def expire() -> None:
            if self._debugged_s > before_s:
                # A pause may still be going on, so wait until the guard has looked again.
                self._time_out(max(self._debugged_s - before_s, 1.0), handler, held, limit_ms)
            elif (used_s := max(0, clock.now_s() - held.continued_s)) < limit_ms / 1000:
                self._time_out(max(limit_ms / 1000 - used_s, 0.001), handler, held, limit_ms)
            else:
                held.cancel(CancelReason.TIMEOUT, f"after {limit_ms} ms")

        _unless_done(left_s, handler, expire)

    async def _outcome(self, held: HeldTask, handler: asyncio.Task[Outcome]) -> Outcome:
        """Return how the handler ended: Stopped for one that goes on after its cancellation."""
        held.on_cancel(lambda: self._offer.withhold(held))
        await _ended_or_cancelled(handler, held)
        if not handler.done():
            await _first(
                handler, self._stop_now.wait(), timeout_s=self._config.cancel_grace_ms / 1000
            )
        if not handler.done() and held.activity.must_stop():
            is_in_time = held.has_handler_ended or held.activity.is_stopping
            await self._outlast(held, handler)
            if not is_in_time:
                return Stopped()
        if not handler.done() or handler.cancelled():
            return Stopped()
        broken = handler.exception()
        if broken is not None:
            return Failed(f"the attempt could not be run: {describe(broken)}")
        return handler.result()

    async def _outlast(self, held: HeldTask, handler: asyncio.Task[Outcome]) -> None:
        """Keep a cancelled attempt until its handler has ended, which includes its work."""
        activity, limit_ms = held.activity, self._config.stop_timeout_ms
        self._log.info("waiting for work to stop", **held.log_fields, limit_ms=limit_ms)
        await asyncio.wait({handler}, timeout=activity.limit_s)
        if not handler.done():
            held.stop_timed_out("the handler")
            activity.abandon()

    async def _drain(self, taking: asyncio.Task[None]) -> None:
        """Ask for no more tasks, and end those that are here."""
        leaving = asyncio.create_task(self._work.stop())
        self._live_waits.drain()
        try:
            await self._finish()
            # Tasks that were already on their way are given back as they arrive.
            await asyncio.wait({leaving, taking}, timeout=_GIVE_BACK_S)
        finally:
            await _end(leaving)

    async def _finish(self) -> None:
        """Let handlers finish. Then cancel the others and give their tasks back."""
        if self._unsettled:
            self._log.info("draining", tasks=len(self._unsettled))
        await _first(
            self._all_settled.wait(),
            self._stop_now.wait(),
            timeout_s=None if self._is_retired else self._config.drain_timeout_ms / 1000,
        )
        for held in list(self._unsettled.values()):
            held.cancel(CancelReason.DRAIN)
        grace_s = self._config.cancel_grace_ms / 1000
        await _first(self._all_settled.wait(), timeout_s=grace_s)
        await self._until(lambda: len(self._stopping()) == len(self._unsettled), _GIVE_BACK_S)
        if stopping := self._stopping():
            task_ids = [one.claim.task_id for one in stopping]
            self._log.warning("shutdown waits for running work", task_ids=task_ids)
            while stopping := self._stopping():
                if self._exit is not None and not self._wants_restart:
                    await self._exit(stopping)
                await self._until(lambda: not self._stopping(), _EXIT_RETRY_S)
            await _first(self._all_settled.wait(), timeout_s=_GIVE_BACK_S)

    def _stopping(self) -> list[HeldTask]:
        unsettled = self._unsettled.values()
        return [one for one in unsettled if not one.settling and one.activity.must_stop()]

    async def _until(self, is_done: Callable[[], bool], timeout_s: float) -> None:
        until_s = clock.now_s() + timeout_s
        while not is_done() and clock.now_s() < until_s:
            await _first(self._all_settled.wait(), timeout_s=_POLL_S)


def _cancel_in_time(handler: asyncio.Task[Outcome], held: HeldTask) -> None:
    """Cancel a handler shortly before its task is taken away, so that it can still commit what it
    has."""
    assert held.ends_at is not None
    left_s = held.ends_at - asyncio.get_running_loop().time()
    delay_s = left_s - margin_s(left_s)
    _unless_done(delay_s, handler, lambda: held.cancel(CancelReason.STOPPED, held.ends_why))


def _unless_done(delay_s: float, handler: asyncio.Task[Outcome], act: Callable[[], None]) -> None:
    """Call `act` if the handler still runs after this time."""
    timer = asyncio.get_running_loop().call_later(delay_s, act)
    handler.add_done_callback(lambda _: timer.cancel())


async def _ended_or_cancelled(handler: asyncio.Task[Outcome], held: HeldTask) -> None:
    """Wait until a handler has ended, or was told to."""
    news = asyncio.get_running_loop().create_future()

    def tell(_: object = None) -> None:
        if not news.done():
            news.set_result(None)

    handler.add_done_callback(tell)
    held.on_cancel(tell)
    await news


async def _first(
    *things: asyncio.Task[Any] | Coroutine[Any, Any, object], timeout_s: float | None = None
) -> None:
    """Wait until one of them is done. Tasks go on, coroutines are cancelled."""
    own = [asyncio.create_task(thing) for thing in things if asyncio.iscoroutine(thing)]
    others = [thing for thing in things if isinstance(thing, asyncio.Task)]
    try:
        await asyncio.wait([*own, *others], timeout=timeout_s, return_when=asyncio.FIRST_COMPLETED)
    finally:
        for task in own:
            task.cancel()


async def _end(*tasks: asyncio.Task[Any]) -> None:
    """Cancel them, and wait for their end for a limited time."""
    for task in tasks:
        task.cancel()
    if tasks:
        await asyncio.wait(tasks, timeout=1.0)
