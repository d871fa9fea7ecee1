"""The dialogue of a command with its worker: steps, effects and waits for any language.

The command writes requests as lines `@agentnode {...}` to its standard error, like its reports, and
reads the answers, a line of JSON each, from its standard input, behind the line with the task:

    {"step": KEY}                    {"step": KEY, "outcome": ...}, or {"step": KEY, "run": true}
    {"step": KEY, "outcome": ...}    {"step": KEY, "outcome": ...}

`{"step": KEY, "error": TEXT}` reports a failure, which is replayed like an outcome.
`once` in place of `step` is for an effect, and `{"once": KEY, "undone": true}` says that it
certainly did not happen. `{"wait": [SIGNAL, ...]}` is answered with `signal` and `value`, or with
`timed_out`; `{"sleep_ms": N}` with `timed_out`. While a wait goes on, the command is ended.
`{"call": TYPE, "payload": ...}` runs a task as a child, and is answered with its `result`.
`{"credential": [ROLE, ...]}` is answered with a `token` that is valid only while this attempt has
the task. An answer with `error` says what is wrong with a request, and `reason` names the kind of
error.

A command that runs again must repeat its recorded requests, or its run parks. The worker sees only
the requests, so two rules differ from a handler's. A step has no data, and its key alone identifies
it. And a request that arrives while the command runs a step or an effect may be part of it, so a
replay need not repeat that request."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Callable, Coroutine, Mapping
from typing import Any, Final, NamedTuple

from agentnode.base.outcome import text_of
from agentnode.base.ports import CoordError
from agentnode.errors import (
    PermanentError,
    SideEffectNotDoneError,
    StepRunningError,
    TaskCancelledError,
    TaskSuspended,
    UnfinishedSideEffectError,
    WaitTimeoutError,
    check_retry_ms,
)
from agentnode.handler.child_kinds import ChildKind, ChildTask
from agentnode.handler.context import AsyncTaskContext
from agentnode.replay.calls.coroutines import DurableCall
from agentnode.replay.calls.events import JSON_TEXT
from agentnode.replay.execution.run import Run
from agentnode.replay.journal.call import Call, Kind, check_key
from coord.client import TaskSpec
from coord.common import exact_json
from coord.common.journal_keys import REQUEST_BRANCH

MAX_REQUESTS: Final = 64
_CALL_FIELDS: Final = {"call", "id", "payload", "queue", "max_attempts", "hedge_after_ms"}
_VERBS: Final = ("step", "once", "wait", "sleep_ms", "call", "credential")


class ReportedError(Exception):
    """A failure that the command has reported: of a step, of an effect, or its own."""


_REASONS: Final[Mapping[type[Exception], str]] = {
    ReportedError: "FAILED",
    UnfinishedSideEffectError: "UNFINISHED",
    StepRunningError: "RUNNING",
    PermanentError: "PERMANENT",
}


def is_request(report: Mapping[str, Any]) -> bool:
    """Return whether a control line is a request, and not only a report."""
    return any(verb in report for verb in _VERBS)


class Dialogue:
    """The requests of one command. `say` sends it an answer, and `end` ends it because its task
    waits."""

    def __init__(
        self,
        context: AsyncTaskContext,
        run: Run,
        say: Callable[[Mapping[str, Any]], None],
        end: Callable[[], None],
    ) -> None:
        self._context = context
        self._run = run
        self._say = say
        self._end = end
        self._running: dict[tuple[str, str], asyncio.Future[Any]] = {}  # what the command does now
        self._requests: set[asyncio.Task[None]] = set()

    def take(self, request: Mapping[str, Any]) -> None:
        """Take a request, or the outcome of a step or an effect that the command was to run."""
        verb = next(verb for verb in _VERBS if verb in request)
        subject = request[verb]
        running = self._running.pop((verb, str(subject)), None)
        if running is not None:
            _settle(running, request)
        elif len(self._requests) >= MAX_REQUESTS:
            error = f"more than {MAX_REQUESTS} requests are in flight"
            self._say({verb: subject, "error": error, "reason": "TOO_MANY"})
        else:
            answering = asyncio.ensure_future(self._answer(verb, subject, request))
            branch = self._run.branches.of(answering)
            branch.is_request, branch.is_optional = True, bool(self._running)
            if not self._run.has_legacy_journal:
                branch.hint = REQUEST_BRANCH  # equal requests get their records in order
            self._requests.add(answering)
            answering.add_done_callback(self._requests.discard)

    def refuse(self, error: Exception) -> None:
        """Answer a line that cannot be read. The command may wait for an answer to it."""
        self._say({"error": text_of(error), "reason": "INVALID"})

    async def close(self) -> None:
        """End what is under way. A step is not recorded then, and the outcome of an effect is
        unknown."""
        for request in self._requests:
            request.cancel()
        if self._requests:
            await asyncio.wait(self._requests)

    async def _answer(self, verb: str, subject: Any, request: Mapping[str, Any]) -> None:
        acts: dict[str, Callable[[Any, Mapping[str, Any]], Coroutine[Any, Any, dict[str, Any]]]] = {
            "step": self._step,
            "once": self._once,
            "wait": self._wait,
            "sleep_ms": self._sleep,
            "call": self._call,
            "credential": self._credential,
        }
        try:
            answer = await acts[verb](subject, request)
        except TaskSuspended:
            self._end()
            return
        except TaskCancelledError:
            return  # the command is told by a signal
        except Exception as error:  # the command waits for an answer, whatever it is
            answer = {"error": text_of(error), "reason": _reason_of(error)}
        echo = {"id": request["id"]} if verb == "call" and "id" in request else {}
        self._say({verb: subject, **echo, **answer})

    async def _step(self, key: Any, request: Mapping[str, Any]) -> dict[str, Any]:
        run = self._runner("step", request)
        call = Call(Kind.STEP, check_key(_text(key)), True, Any, run, (key,))
        return {"outcome": await DurableCall(self._run, call, self._run.origin()).step()}

    async def _once(self, key: Any, request: Mapping[str, Any]) -> dict[str, Any]:
        run, repeatable = self._runner("once", request), bool(request.get("repeatable"))
        try:
            outcome = await self._context.once(run, key, key=_text(key), repeatable=repeatable)
        except SideEffectNotDoneError:
            return {"undone": True}
        return {"outcome": outcome}

    async def _wait(self, signals: Any, request: Mapping[str, Any]) -> dict[str, Any]:
        if not isinstance(signals, str | list):
            raise TypeError("a wait takes a signal name or a list of names")
        names = [signals] if isinstance(signals, str) else [_text(one) for one in signals]
        try:
            event = await self._context.wait_any(
                *names,
                returns=JSON_TEXT,
                timeout_ms=request.get("timeout_ms"),
                key=request.get("key"),
            )
        except WaitTimeoutError:
            return {"timed_out": True}
        return {"signal": event.name, "value": _parsed(event.value)}

    async def _sleep(self, duration_ms: Any, request: Mapping[str, Any]) -> dict[str, Any]:
        await self._context.sleep(duration_ms, key=request.get("key"))
        return {"timed_out": True}

    async def _call(self, kind: Any, request: Mapping[str, Any]) -> dict[str, Any]:
        """Run a child. The command cannot cancel a request, so its own end leaves the child."""
        child = await self._context.start(_JsonTask(_text(kind), self._context.queue), request)
        return {"result": await child.result()}

    async def _credential(self, roles: Any, request: Mapping[str, Any]) -> dict[str, Any]:
        if not isinstance(roles, list):
            raise TypeError(
                "a credential takes a list of roles; [] means all of the worker's roles"
            )
        return {"token": await self._context.credential([_text(role) for role in roles])}

    def _runner(self, verb: str, request: Mapping[str, Any]) -> Callable[[Any], Any]:
        """Return what runs a step or an effect: the command does, when it is told to. An outcome
        that comes at once, without a question, is taken as it is."""

        async def run(key: Any) -> Any:
            if "outcome" in request:
                return request["outcome"]
            if "error" in request:
                raise ReportedError(str(request["error"]))
            outcome = asyncio.get_running_loop().create_future()
            self._running[verb, str(key)] = outcome
            self._say({verb: key, "run": True})
            return await outcome

        return run


class _JsonTask(NamedTuple):
    """A type of task whose payload and result are JSON. `queue` is its default queue."""

    type: str
    queue: str

    def as_child(self, request: Mapping[str, Any]) -> ChildKind[Any]:
        if unknown := request.keys() - _CALL_FIELDS:
            raise TypeError(f"unknown field {min(unknown)!r} in a call")
        payload, queue = request.get("payload"), _text(request.get("queue", self.queue))
        data = exact_json.dumps(payload).encode() if "payload" in request else b""
        spec = TaskSpec(queue, data, type=self.type, max_attempts=request.get("max_attempts", 0))
        hedge_after_ms = check_retry_ms("hedge_after_ms", request.get("hedge_after_ms", 0))
        # With floats, because journals identify calls by this form.
        identity = [json.loads(data or b"null"), request.get("id")]
        return ChildTask(
            spec, identity, _json_or_text, _needs_cluster, hedge_after_ms=hedge_after_ms
        )


def _parsed(data: bytes) -> Any:
    return json.loads(data or b"null", parse_float=exact_json.Number)


def _json_or_text(task_id: str, result: bytes) -> Any:
    try:
        return _parsed(result)
    except ValueError:
        return result.decode(errors="replace")


def _needs_cluster() -> None:
    raise RuntimeError("a command can only call a task when it runs in a worker")


def _settle(running: asyncio.Future[Any], request: Mapping[str, Any]) -> None:
    if running.done():
        return
    if "outcome" in request:
        running.set_result(request["outcome"])
    elif "error" in request:
        running.set_exception(ReportedError(str(request["error"])))
    elif request.get("undone"):
        running.set_exception(SideEffectNotDoneError("reported by the command"))
    else:
        running.set_exception(ValueError("expected an outcome: send null if there is none"))


def _text(value: Any) -> str:
    if not isinstance(value, str):
        raise TypeError(f"a key must be a string, not {json.dumps(value)[:100]}")
    return value


def _reason_of(error: Exception) -> str:
    if isinstance(error, CoordError):
        return error.reason
    return next((name for kind, name in _REASONS.items() if isinstance(error, kind)), "INVALID")
