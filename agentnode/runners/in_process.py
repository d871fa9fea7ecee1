"""Execution of registered handlers: coroutines run on the event loop, plain functions in threads.

Each attempt of a plain function gets its own daemon thread, which is named after the task. The
slots of the worker bound the number of threads. The interpreter would join the threads of a pool
when it ends, so one handler that never returns could keep a stopped worker from exiting.
"""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import functools
import json
import os
import threading
from collections.abc import Callable, Coroutine, Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import Any, Protocol

from agentnode.base.held import HeldTask
from agentnode.base.logs import get_logger
from agentnode.base.lost_hooks import warn_of_lost_hooks
from agentnode.base.outcome import (
    CLUSTER_FULL,
    Done,
    Failed,
    Outcome,
    Restarted,
    Stopped,
    Unhandled,
    bounded,
    from_exception,
    give_up_locks,
    members_of,
    text_of,
)
from agentnode.base.scripts import note_applications
from agentnode.base.spending import metered_budgets
from agentnode.base.work.activity import current_activity, current_work
from agentnode.errors import PayloadMismatchError, ReplayError, TaskRestarting
from agentnode.handler.context import AsyncTaskContext, BaseContext, ContextServices, TaskContext
from agentnode.handler.current import checking_requests, set_current_context
from agentnode.handler.messages import settle_messages
from agentnode.handler.nondeterminism.scan import Findings, scan
from agentnode.handler.parenthood import as_parent
from agentnode.handler.registry import (
    Arguments,
    Handler,
    MailboxHandler,
    PutSchedule,
    Registry,
    Subscriber,
)
from agentnode.handler.results import Result
from agentnode.handler.workflow_input import Input, Payload, parts_of, payload_of
from agentnode.interpreter.patches import wrap_all_http_clients
from agentnode.replay.calls.generated import read_stably, read_stably_blocking
from agentnode.replay.choosing import follows_strict_rules, rule_set
from agentnode.replay.execution.branches import HANDLER_THREAD
from agentnode.replay.execution.run import Run
from agentnode.replay.execution.unreadable import may_drop
from agentnode.runners import sentinels
from agentnode.runners.fingerprint import fingerprint_of
from agentnode.runners.incidents import outlast_incident
from agentnode.runners.leftovers import warn_of_leftovers
from agentnode.sdk.middleware.attempts import AroundAttempt
from agentnode.sdk.middleware.chain import blocking
from coord.client import LockGrant
from coord.client.mailboxes.types import MAILBOX_LABEL
from coord.client.serializer.dropping import would_drop
from coord.common.json_hints import is_declared

_EXIT_FORKED = 70
_MAX_BUDGETS = 8  # in the outcome of an attempt


class Runner(Protocol):
    """The interface of a runner, which runs one attempt and returns its outcome. An optional
    `version` attribute gives the application version, and `schedules` its schedules."""

    async def run(self, held: HeldTask, services: ContextServices) -> Outcome:
        """Return when the handler has ended, also after `held` was cancelled.

        Call it in a task of its own (see `in_task`), which is cancelled with `held`. It raises
        nothing else than CancelledError."""

    def timeout_ms(self, held: HeldTask) -> int:
        """Return how long this attempt may take; 0 = no limit."""

    def types(self, queues: Sequence[str]) -> Sequence[str]:
        """Return the types of tasks that it can run for a worker of these queues; none = all."""


class RegistryRunner:
    """Runs tasks with the handlers of a registry."""

    def __init__(self, registry: Registry) -> None:
        self._registry = registry
        note_handlers(registry)

    def handler_of(self, held: HeldTask) -> Handler | None:
        """Return the handler for a task, if there is one."""
        return self._registry.find(held.claim.type, held.claim.queue)

    def types(self, queues: Sequence[str]) -> Sequence[str]:
        names = self._registry.types
        untyped = any(self._registry.find("", queue) is not None for queue in queues)
        return [*names, ""] if untyped else names

    @property
    def registry(self) -> Registry:
        """The handlers, whose task types a worker declares."""
        return self._registry

    @property
    def version(self) -> str:
        """The application version, or "" if there is none."""
        return self._registry.version

    @property
    def schedules(self) -> Mapping[str, PutSchedule]:
        """The schedules that a worker stores when it starts."""
        return self._registry.schedules

    @property
    def mailboxes(self) -> list[MailboxHandler]:
        """The tasks that messages start."""
        return list(self._registry.mailboxes.values())

    @property
    def subscribers(self) -> list[Subscriber]:
        """The subscriptions whose messages become tasks."""
        return list(self._registry.subscribers.values())

    def timeout_ms(self, held: HeldTask) -> int:
        handler = self.handler_of(held)
        return handler.timeout_ms if handler is not None else 0

    async def run(self, held: HeldTask, services: ContextServices) -> Outcome:
        handler = self.handler_of(held)
        if handler is None:
            return Unhandled(f"no handler for type {held.claim.type!r}")
        warn_of_leftovers(self._registry, handler, held, services.warnings)
        try:
            found: Findings = self._registry._findings[handler.name]
        except KeyError:  # it runs in its own process, or was declared after the worker's start
            found = scan(self._registry, handler)
        held.unsignalled = sentinels.watch()
        current_activity.set(held.activity)
        current_work.set(None)
        try:
            run = await _new_run(handler, held, services)
        except Exception as error:
            return from_exception(error, ())
        if found.mistakes and _is_new(run):
            return from_exception(ReplayError("\n".join(found.mistakes)), ())
        run.only_logs_attempt = found.only_logs_attempt
        outcome = await run_handler(handler, run)
        if isinstance(outcome, Failed) and not held.spending.has_called_a_model:
            return replace(outcome, unused_budgets=_metered_budgets(handler))
        if isinstance(outcome, Unhandled) and outcome is not CLUSTER_FULL and not outcome.delay_ms:
            code = _fingerprint(self._registry, self._registry._revision)
            return Unhandled(outcome.reason, code, outcome.cause)
        return outcome


def _is_new(run: Run) -> bool:
    """A run that has made a durable call continues, because failing it would abandon its work."""
    left = run.held.claim.handover
    return not run.is_spared and (left is None or not (left.journal_length or left.wait_key))


def _metered_budgets(handler: Handler) -> tuple[str, ...]:
    """Return as many as the cluster takes, starting with those that the handler declares."""
    names = sorted(metered_budgets.copy())
    if len(names) > _MAX_BUDGETS and handler.declaration is not None:
        declared = handler.declaration().type.options.needs.limits
        names.sort(key=lambda name: name not in declared)
    return tuple(names[:_MAX_BUDGETS])


def note_handlers(registry: Registry) -> None:
    """Let replays find the classes of the handlers' modules."""
    note_applications([getattr(one.function, "__module__", "") for one in registry])


def run_handler(handler: Handler, run: Run) -> Coroutine[Any, Any, Outcome]:
    """Run one attempt of a handler: see `Runner.run`."""
    warn_of_lost_hooks()
    wrap_all_http_clients(checking_requests)
    return (_run_coroutine if handler.is_async else _run_in_thread)(handler, run)


async def check_input(handler: Handler, run: Run) -> Outcome | None:
    """Return how an attempt would end if the handler cannot read its input, without calling it."""
    try:
        given = await _input(handler, run)
        _check_state(handler, run, given)
        handler._arguments(given, None)
    except Exception as error:
        return _outcome_of(error, handler, run)
    return None


@functools.lru_cache(8)
def _fingerprint(registry: Registry, _revision: int) -> str:
    return fingerprint_of(registry)


def _outcome_of(error: BaseException, handler: Handler, run: Run) -> Outcome:
    """Return what an exception means. A payload that a program has written was right for some
    version of the handler, so its task is parked. Any other payload that does not fit is wrong."""
    claim = run.held.claim
    was_right = claim.payload_form or claim.workflow is not None or run.history.restart is not None
    if type(error) is PayloadMismatchError and was_right:
        return Unhandled(bounded(str(error)))
    members = list(members_of(error))
    if type(members[0]) is TaskRestarting and len(members) == 1:
        return _restarted(members[0], handler, run)
    return from_exception(error, handler.permanent)


def _restarted(request: TaskRestarting, handler: Handler, run: Run) -> Outcome:
    held = run.held
    try:
        state = handler.form.restarted(request.by_position, request.by_name, run.is_spared)
    except Exception as error:
        text = f"ctx.restart takes the arguments of {handler.name!r}: {text_of(error)}"
        return Failed(bounded(text), retryable=False)
    mailbox = held.claim.labels.get(MAILBOX_LABEL)
    if mailbox and handler.state_keys is not None:
        try:
            labels, tenant = handler.state_keys(request.by_position, request.by_name)
            return Restarted(
                state.data, int(state.form), {**labels, MAILBOX_LABEL: mailbox}, tenant
            )
        except Exception as error:  # the turn has succeeded, so its state must not be lost
            get_logger("agentnode.task").warning(
                "the agent keeps its labels and tenant, because its new state has no valid key",
                **held.log_fields,
                error=text_of(error),
            )
    return Restarted(state.data, int(state.form))


async def in_task(attempt: Coroutine[Any, Any, Outcome]) -> Outcome:
    """Run an attempt in a task of its own. That may be cancelled before it has begun."""
    task = asyncio.create_task(attempt)
    await asyncio.wait({task})
    return Stopped() if task.cancelled() else task.result()


async def _run_coroutine(handler: Handler, run: Run) -> Outcome:
    held, services = run.held, run.services
    process, own_task = os.getpid(), asyncio.current_task()
    assert own_task is not None
    held.on_cancel(own_task.cancel)
    held.sees_cancellation = True
    outcome: Outcome
    around = None
    try:
        context = AsyncTaskContext(held, services, run)
        await run.load(durable_output=handler.durable_output)
        set_current_context(context)
        if handler.middleware:
            around = AroundAttempt(handler.middleware, handler.name, context)
            await around.enter()
        given = await _input(handler, run)
        _check_state(handler, run, given)
        if getattr(handler.form, "has_factories", True):
            args, kwargs = await read_stably(run, *_reading(handler, given, context))
        else:
            args, kwargs = handler._arguments(given, context)
        with as_parent(run):
            work = handler.function(*args, **kwargs)
            run.watch(work, own_task.cancel)
            outcome = _done(handler, context, await work)
    except BaseException as error:
        run.raised.escaped = error
        is_stopped = issubclass(type(error), asyncio.CancelledError) and held.cancelled.is_set()
        outcome = Stopped() if is_stopped else _outcome_of(error, handler, run)
    finally:
        _end_a_fork(process)
    # A TaskGroup that raises its errors while it is being unwound cancels its task once more. That
    # would interrupt the verdict, and a parked run would count as stopped.
    while own_task.cancelling() and run.is_suspended and not held.cancelled.is_set():
        own_task.uncancel()
    return await _finish(handler, run, outcome if around is None else await around.exit(outcome))


async def _new_run(handler: Handler, held: HeldTask, services: ContextServices) -> Run:
    recorded = await follows_strict_rules(held, services)
    run = Run(held, services, rule_set(handler.source, handler.function, recorded))
    run.permanent = handler.permanent
    if handler.record_inputs:
        warn = partial(services.warnings.warn, held, "inputs")
        run.journal.inputs.enable(handler.record_inputs, warn)
    return run


async def _finish(handler: Handler, run: Run, outcome: Outcome) -> Outcome:
    run.held.has_handler_ended = True
    error = run.error
    outcome = await run.finish(outcome)
    if error is not None and isinstance(outcome, Failed):
        outcome = await outlast_incident(handler, run, error, outcome)
    may_lose = run.has_received or run.unsent or isinstance(outcome, Restarted)
    return await settle_messages(run, outcome) if may_lose else outcome


async def _input(handler: Handler, run: Run) -> Input:
    """Return what the handler works on."""
    held, restart = run.held, run.history.restart
    if restart is not None:
        return Payload(restart.outcome, json.loads(restart.detail)["form"])
    parts = parts_of(held, run.services, run.doubt)
    return await handler.form.gathered(parts) if parts else payload_of(held.claim)


def _check_state(handler: Handler, run: Run, given: Input) -> None:
    """Raise PayloadMismatchError if the handler would lose a field of the state of a restart, or of
    the arguments from a task function."""
    if not isinstance(given, Payload):
        return
    remedy = ""
    if run.history.restart is not None:
        what = f"the stored state of {handler.name!r}"
    elif is_declared(given.data) and not run.is_spared:
        what = f"the arguments of {handler.name!r}"
        remedy = ", so start a worker with the submitter's version of the code"
    else:
        return
    try:
        fields = handler.form.dropped(given)
    except Exception as error:  # a user's validator may raise anything
        problem = text_of(error) if isinstance(error, ValueError) else repr(error)
        raise PayloadMismatchError(f"the code cannot read {what}: {problem}") from None
    if fields and not may_drop(run, fields, what + remedy):
        raise PayloadMismatchError(would_drop(fields, what + remedy))


def _reading(
    handler: Handler, given: Input, context: BaseContext
) -> tuple[str, bytes, Callable[[], Arguments]]:
    """Return the arguments for `read_stably`. The parts of a workflow's input need no digest,
    because only a task with a payload can be forked with another one."""
    data = given.data if isinstance(given, Payload) else given if isinstance(given, bytes) else b""
    return "payload", data, partial(handler._arguments, given, context)


def _done(handler: Handler, context: BaseContext, result: object) -> Done:
    warn_of_lost_hooks()  # the handler may have imported a library
    given = result.releases if isinstance(result, Result) else ()
    locks = [one if isinstance(one, LockGrant) else one.inner for one in given]
    try:
        context._held.check_cut_short()
        value, commit = context.committed(result)
        data = handler.encode(value, context._run.is_spared)
        return Done(data, commit, context.prerequisites, locks)
    except BaseException:
        give_up_locks(locks)
        raise


async def _run_in_thread(handler: Handler, run: Run) -> Outcome:
    held, services = run.held, run.services
    try:
        await run.load(durable_output=handler.durable_output)
        given = await _input(handler, run)
    except Exception as error:
        return from_exception(error, handler.permanent)

    def attempt() -> Outcome:
        outcome: Outcome
        around, process = None, os.getpid()
        try:
            run.watch_thread()
            context = TaskContext(held, services, run)
            set_current_context(context)
            if handler.middleware:
                around = AroundAttempt(handler.middleware, handler.name, context)
                blocking(around.enter())
            _check_state(handler, run, given)
            if getattr(handler.form, "has_factories", True):
                reading = _reading(handler, given, context)
                args, kwargs = read_stably_blocking(run, *reading, context._on_loop)
            else:
                args, kwargs = handler._arguments(given, context)
            with as_parent(run):
                outcome = _done(handler, context, handler.function(*args, **kwargs))
        except BaseException as error:
            run.raised.escaped = error
            outcome = _outcome_of(error, handler, run)
        _end_a_fork(process)
        return outcome if around is None else blocking(around.exit(outcome))

    name = f"{HANDLER_THREAD}{held.claim.task_id}"
    try:
        outcome = await _in_thread(attempt, name=name)
    except asyncio.CancelledError:  # the thread is abandoned, and the next attempt needs its paths
        if run.files is not None and not held.activity.unfinished():
            run.files.discard()
        raise
    return await _finish(handler, run, outcome)


async def _in_thread(work: Callable[[], Outcome], *, name: str) -> Outcome:
    """Run `work` in a new daemon thread. There is an outcome, however the thread ends."""
    loop = asyncio.get_running_loop()
    ended: asyncio.Future[Outcome] = loop.create_future()
    process = os.getpid()

    def settle(outcome: Outcome) -> None:
        if not ended.done():
            ended.set_result(outcome)

    def body() -> None:
        outcome: Outcome = Failed("the handler's thread exited without an outcome")
        try:
            outcome = work()
        except BaseException as error:  # for example one that another thread raised in this one
            outcome = from_exception(error, ())
        finally:
            _end_a_fork(process)
            # The worker may be gone and its event loop closed. Then nobody waits for this outcome.
            with contextlib.suppress(RuntimeError):
                loop.call_soon_threadsafe(settle, outcome)

    try:
        in_context = contextvars.copy_context().run
        threading.Thread(target=in_context, args=(body,), name=name, daemon=True).start()
    except RuntimeError as error:
        return Failed(f"could not start a thread for the handler: {error}")
    return await ended


def _end_a_fork(process: int) -> None:
    """End a child process that a handler forked off and let return from there: it must not become a
    second worker."""
    if os.getpid() != process:
        os._exit(_EXIT_FORKED)
