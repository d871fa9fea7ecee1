"""The runner for commands in any language (`agentnode exec`): each task gets its own process.

Standard input: one JSON object with `task_id`, `queue`, `type`, `attempt`, `max_attempts`,
`priority`, `fencing_token`, `labels`, the payload as `payload` if it is JSON (null if empty) or
else `payload_base64`, and in the same way `checkpoint` or `checkpoint_base64` (null if none). A
task of a workflow also has `workflow_id`.

Standard output: the result, one JSON value; empty means null. Standard error goes to the log line
by line, except lines that start with `@agentnode `: the JSON object behind that may have `progress`
(0 to 1), `checkpoint` (any JSON value), `emit` (a chunk of output: text or any other JSON value)
and `charge` (amounts by names of limits), and is treated as in a Python handler. In a workflow, it
may also have `facts` (values by their names) and `items` (a list for maps). Those of several lines
add up, and are committed with the result.

With `dialogue`, standard input stays open, and the command may ask for steps, effects and waits
(`agentnode.runners.command_protocol`).

Exit code 0: the result is committed. 65 (EX_DATAERR): failed for good, the task is dead. 69
(EX_UNAVAILABLE): failed because the service that the task's limits protect has failed. Any other
code, or death by a signal: failed, another attempt may follow. A command that reports
`"overloaded": true` or `"overloaded": {"retry_after_ms": N}` before it fails does not use up an
attempt, like a handler that raises `Overloaded`.

Each command has a guard (`coord.common.processes.guard`). When a task is cancelled, the command's
whole process tree gets SIGTERM, and SIGKILL if that does not end it in time. When a command exits
or its run is suspended, only its process group is ended, so a daemon survives. When the worker
itself gets SIGKILL, its commands continue without it. Their results are discarded, and what they
do outside should carry the fencing token. Its keeper releases the tasks once they have ended.
"""

from __future__ import annotations

import asyncio
import base64
import contextlib
import contextvars
import json
import os
import signal
from collections.abc import Callable, Mapping, Sequence
from dataclasses import asdict
from functools import partial
from typing import Any, cast

from agentnode.base.durations import Duration, to_ms
from agentnode.base.held import HeldTask
from agentnode.base.outcome import Done, Failed, Outcome, Stopped, bounded, from_exception
from agentnode.base.ports import ClaimedTask, CoordError
from agentnode.base.process_groups import Kind, own_groups
from agentnode.base.tracing import trace_variables
from agentnode.base.values import no_constant
from agentnode.errors import Overloaded, PermanentError, ReplayError, TaskCancelledError
from agentnode.handler.context import AsyncTaskContext, BaseContext, ContextServices
from agentnode.handler.results import Result
from agentnode.handler.workflow_input import composed, parts_of
from agentnode.replay.choosing import follows_strict_rules, rule_set
from agentnode.replay.execution.run import Run
from agentnode.runners import sentinels
from agentnode.runners.command_protocol import Dialogue, ReportedError, is_request
from coord.common import exact_json
from coord.common.processes.following import wait_for_command, wait_for_guard, wait_for_pid
from coord.common.processes.guarded import Guarded, Policy
from coord.security.credentials import TOKEN_VARIABLE

EXIT_PERMANENT = 65
EXIT_FAULT = 69
MAX_OUTPUT_BYTES = 1_048_576
_CONTROL = b"@agentnode "
_REPORTS = frozenset({"checkpoint", "progress", "emit", "charge", "facts", "items", "overloaded"})
_MAX_LOG_LINES = 200
# Longer lines are cut for the log. Control lines may be as long as a checkpoint.
_MAX_LOG_LINE = 2_000
_MAX_LINE_BYTES = 2 * 1_048_576
_MAX_TAIL_LINES = 10
# The time for reading what is still in the pipes when the command has ended.
_LAST_OUTPUT_S = 1.0


class ExecRunner:
    """Runs a command for each task of the given types (default: all).

    `kill_after_ms` is the delay between SIGTERM and SIGKILL. With `dialogue`, the command's
    standard input stays open to receive replies. With `roles`, the command receives a token in
    COORD_TOKEN that is valid for the attempt and allows only what both those roles and the worker's
    own allow.
    """

    def __init__(
        self,
        command: Sequence[str],
        *,
        types: Sequence[str] = (),
        kill_after_ms: Duration = 1_000,
        dialogue: bool = False,
        roles: Sequence[str] = (),
        version: str = "",
    ) -> None:
        self.command = tuple(command)
        self._dialogue = dialogue
        self._roles = tuple(roles)
        self._types = tuple(types)
        self._version = version
        self._kill_after_s = to_ms(kill_after_ms) / 1000

    def timeout_ms(self, held: HeldTask) -> int:
        """Return 0, because the runner imposes no timeout. The task may have its own."""
        return 0

    @property
    def version(self) -> str:
        """The version of the command, or "" if there is none."""
        return self._version

    def types(self, queues: Sequence[str]) -> Sequence[str]:
        return self._types

    async def run(self, held: HeldTask, services: ContextServices) -> Outcome:
        held.unsignalled = sentinels.watch(apart=True)
        try:
            recorded = await follows_strict_rules(held, services)
        except Exception as error:
            return from_exception(error, ())
        run = Run(held, services, rule_set(recorded=recorded))
        return await run.finish(await self._run(run, held, services))

    async def _run(self, run: Run, held: HeldTask, services: ContextServices) -> Outcome:
        context = AsyncTaskContext(held, services, run)
        try:
            claim = await self._load(run)
        except Exception as error:
            return from_exception(error, ())
        try:
            environment = {**await self._environment(context), **trace_variables(held)}
            guarded = Guarded(self.command, Policy.TASK, environment)
            output = _Output(context, partial(guarded.stop, 0))
            transport, record = await self._start(guarded, output)
        except TaskCancelledError:
            return Stopped()
        except CoordError as error:
            return Failed(f"no token for {self.command[0]!r}: {error}")
        except OSError as error:
            return Failed(f"cannot start {self.command[0]!r}: {error}")
        processes = _Processes(guarded, self._kill_after_s)
        dialogue: Dialogue | None = None
        try:
            try:
                held.on_cancel(processes.stop_tree)
                stdin = _Input(transport)
                stdin.write(task_as_json(claim))
                if self._dialogue:
                    dialogue = output.talk(Dialogue(context, run, stdin.say, processes.stop_group))
                else:
                    stdin.close()
                own_groups().update(record, Kind.COMMAND, await wait_for_pid(guarded))
                guarded.proceed()
                await wait_for_command(guarded)
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(_LAST_OUTPUT_S):
                        await output.closed
            finally:
                try:
                    await processes.end(context)
                    await output.guard_exited
                finally:
                    guarded.close()
                    transport.close()
                    own_groups().remove(record)
            is_stopped = held.cancelled.is_set() or run.is_suspended
            outcome = Stopped() if is_stopped else self._outcome(guarded, output)
            if isinstance(outcome, Failed):  # a retry then repeats the unanswered failures
                run.raised.escaped = ReportedError(outcome.error)
            return await run.conclude(outcome)  # only an open run checks for unreached records
        finally:
            if dialogue is not None:
                run.close()
                await dialogue.close()

    async def _load(self, run: Run) -> ClaimedTask:
        """Read the journal, and return the task with its complete input."""
        if self._dialogue:
            await run.load()
            run.watch(None)
        parts = parts_of(run.held, run.services, run.reject_unless_spared)
        return run.held.claim._replace(payload=await composed(parts)) if parts else run.held.claim

    def _outcome(self, guarded: Guarded, output: _Output) -> Outcome:
        if guarded.errno is None:
            return output.outcome(guarded.returncode)
        error = OSError(guarded.errno, os.strerror(guarded.errno))
        return Failed(f"cannot start {self.command[0]!r}: {error}")

    async def _start(
        self, guarded: Guarded, output: _Output
    ) -> tuple[asyncio.SubprocessTransport, int]:
        """Start the guard. Return it with its index in the worker's table of process groups."""
        record = own_groups().add(Kind.COMMAND)
        try:
            transport, _ = await asyncio.get_running_loop().subprocess_exec(
                lambda: output, *guarded.argv, **guarded.options
            )
        except BaseException:
            guarded.close()
            own_groups().remove(record)
            raise
        guarded.spawned()
        own_groups().update(record, Kind.COMMAND, transport.get_pid())
        return transport, record

    async def _environment(self, context: AsyncTaskContext) -> Mapping[str, str]:
        if not self._roles:
            return os.environ
        token = await context.credential(self._roles)
        return {**os.environ, TOKEN_VARIABLE: token} if token else os.environ


class _Processes:
    """A command, and everything that it has started."""

    def __init__(self, guarded: Guarded, kill_after_s: float) -> None:
        self._guarded = guarded
        self._kill_after_s = kill_after_s
        self._timer: asyncio.TimerHandle | None = None
        self._is_stopping = self._has_ended = False

    def stop_tree(self) -> None:
        self._is_stopping = True
        self._guarded.stop(self._kill_after_s)

    def stop_group(self) -> None:
        if self._has_ended:
            return
        self._guarded.forward(signal.SIGTERM)
        self._timer = asyncio.get_running_loop().call_later(
            self._kill_after_s, self._guarded.forward, signal.SIGKILL
        )

    async def end(self, context: BaseContext) -> None:
        """Kill the process group or, if the command was interrupted, the whole tree."""
        self._has_ended = True
        if self._timer is not None:
            self._timer.cancel()
        if self._is_stopping or self._guarded.returncode is None:
            self._guarded.stop(0)
        self._guarded.dismiss()
        await wait_for_guard(self._guarded)
        if self._guarded.guard_died:
            await asyncio.to_thread(self._guarded.end_leftovers)
        if self._guarded.survivors:
            context.logger.warning("no permission to stop processes", pids=self._guarded.survivors)


class _Output(asyncio.SubprocessProtocol):
    """The output of a command, which is collected within bounds."""

    def __init__(self, context: BaseContext, kill: Callable[[], None]) -> None:
        loop = asyncio.get_running_loop()
        self.guard_exited: asyncio.Future[None] = loop.create_future()
        self.closed: asyncio.Future[None] = loop.create_future()
        self._open = {1, 2}
        self._stdout = bytearray()
        self._overflow = False
        self._kill = kill
        self._context = context
        self._stderr = _StderrLines(context)

    def talk(self, dialogue: Dialogue) -> Dialogue:
        """Give the requests of the command to a dialogue, from the beginning on."""
        self._stderr.dialogue = dialogue
        return dialogue

    def pipe_data_received(self, fd: int, data: bytes) -> None:
        if fd == 2:
            self._stderr.feed(data)
        elif not self._overflow:
            self._stdout += data
            if len(self._stdout) > MAX_OUTPUT_BYTES:
                self._overflow = True
                self._kill()

    def pipe_connection_lost(self, fd: int, exc: Exception | None) -> None:
        self._open.discard(fd)
        if not self._open and not self.closed.done():
            self.closed.set_result(None)

    def process_exited(self) -> None:
        if not self.guard_exited.done():
            self.guard_exited.set_result(None)

    def outcome(self, returncode: int | None) -> Outcome:
        self._stderr.finish()
        if self._overflow:
            return Failed(f"the result is larger than {MAX_OUTPUT_BYTES} bytes", retryable=False)
        if returncode != 0:
            return self._failure(returncode)
        result = bytes(self._stdout).strip() or b"null"
        try:
            value = json.loads(result, parse_constant=no_constant)
        except (ValueError, RecursionError) as error:
            return Failed(f"the command's output is not JSON: {error}", retryable=False)
        left = Result(value, items=self._stderr.items, facts=self._stderr.facts)
        try:
            return Done(result, self._context.committed(left)[1])
        except PermanentError as error:
            return Failed(str(error), retryable=False)

    def _failure(self, returncode: int | None) -> Failed:
        if returncode is not None and returncode < 0:
            what = f"the command was killed by signal {-returncode}"
        else:
            what = f"the command exited with code {returncode}"
        error, overload = bounded("\n".join([what, *self._stderr.tail])), self._stderr.overload
        if overload is not None and returncode != EXIT_PERMANENT:
            return Failed(error, True, overload.retry_after_ms, fault=True, overloaded=True)
        return Failed(error, retryable=returncode != EXIT_PERMANENT, fault=returncode == EXIT_FAULT)


class _StderrLines:
    """The lines of standard error, for the log or for the runtime."""

    def __init__(self, context: BaseContext) -> None:
        self.tail: list[str] = []
        self.dialogue: Dialogue | None = None
        self.facts: dict[str, Any] = {}
        self.items: list[Any] | str | None = None  # text is a mistake, which fails the task
        self.overload: Overloaded | None = None
        self._context = context
        self._rest = bytearray()
        self._lines = 0

    def feed(self, data: bytes) -> None:
        self._rest += data
        *lines, rest = bytes(self._rest).split(b"\n")
        for line in lines:
            self._line(line)
        self._rest = bytearray(rest)
        if len(rest) > _MAX_LINE_BYTES:
            self.finish()

    def finish(self) -> None:
        """Handle what is left. It is a line too, even without a line end."""
        if self._rest:
            self._line(bytes(self._rest))
            self._rest.clear()

    def _line(self, line: bytes) -> None:
        if line.startswith(_CONTROL):
            self._control(line[len(_CONTROL) :])
            return
        text = line[:_MAX_LOG_LINE].decode("utf-8", "replace").rstrip()
        self.tail = [*self.tail[1 - _MAX_TAIL_LINES :], text]
        self._lines += 1
        if self._lines <= _MAX_LOG_LINES:
            self._context.logger.info("stderr", line=text)
        elif self._lines == _MAX_LOG_LINES + 1:
            self._context.logger.warning("further stderr output is not logged")

    def _control(self, text: bytes) -> None:
        try:
            report = _report_of(text)
        except (ValueError, RecursionError) as error:
            self._context.logger.warning("bad @agentnode line", error=str(error))
            if self.dialogue is not None:
                self.dialogue.refuse(error)
            return
        try:
            if is_request(report):
                if "payload" in report:
                    report["payload"] = _exact(text)["payload"]
                self._ask(report)
                return
            if "checkpoint" in report:
                _in_any_step(self._context.save_checkpoint, _encoded(_exact(text)["checkpoint"]))
            if "progress" in report:
                self._context.report_progress(report["progress"])
            if "emit" in report:
                self._context.emit(report["emit"])
            for limit, amount in dict(report.get("charge", {})).items():
                _in_any_step(self._context.charge, limit, amount)
            if "overloaded" in report:
                self.overload = _overload_of(report["overloaded"])
            self.facts |= dict(report.get("facts", {}))
            if "items" in report and not isinstance(self.items, str):
                more = _exact(text)["items"]
                self.items = (
                    more if isinstance(more, str) else [*(self.items or ()), *map(_item, more)]
                )
        except (ValueError, TypeError, ReplayError, TaskCancelledError) as error:
            self._context.logger.warning("bad @agentnode line", error=str(error))

    def _ask(self, request: dict[str, Any]) -> None:
        if self.dialogue is None:
            raise ValueError("requests are only answered with --dialogue")
        self.dialogue.take(request)


def _in_any_step(report: Callable[..., None], *args: object) -> None:
    """Without context variables, a report belongs to a step if one is running."""
    contextvars.Context().run(report, *args)


def _overload_of(report: object) -> Overloaded | None:
    if isinstance(report, bool):
        return Overloaded() if report else None
    if not isinstance(report, dict) or report.keys() - {"retry_after_ms"}:
        raise ValueError('overloaded must be true, false or {"retry_after_ms": N}')
    return Overloaded(retry_after_ms=report.get("retry_after_ms"))


def _report_of(text: bytes) -> dict[str, Any]:
    """Return what a control line says. Raises ValueError if that is nothing known."""
    report = json.loads(text, parse_constant=no_constant)
    if not isinstance(report, dict) or not (is_request(report) or report.keys() & _REPORTS):
        raise ValueError("it is neither a report nor a request")
    return report


def _exact(data: bytes) -> Any:
    """Parse JSON that is only passed on, so its numbers must keep their digits."""
    return json.loads(data, parse_float=exact_json.Number, parse_constant=no_constant)


def _encoded(value: object) -> bytes:
    return exact_json.dumps(value).encode()


def _item(value: object) -> bytes:
    """Encode an item as compactly as the SDK does."""
    return exact_json.dumps(value, ensure_ascii=False, separators=(",", ":")).encode()


def task_as_json(claim: ClaimedTask) -> bytes:
    """Return what a command gets on its standard input."""
    task: dict[str, Any] = {
        "task_id": claim.task_id,
        "queue": claim.queue,
        "type": claim.type,
        "attempt": claim.attempt,
        "max_attempts": claim.max_attempts,
        "priority": claim.priority,
        "fencing_token": claim.fencing_token,
        "labels": dict(claim.labels),
    }
    if claim.workflow is not None:
        task["workflow_id"] = claim.workflow.workflow_id
    if claim.gang is not None:
        task["gang"] = asdict(claim.gang)
    for name, data in (("payload", claim.payload), ("checkpoint", claim.checkpoint)):
        try:
            task[name] = _exact(data) if data else None
        except ValueError, RecursionError:
            task[f"{name}_base64"] = base64.b64encode(data).decode()
    return _encoded(task) + b"\n"


class _Input:
    """The standard input of a command, which need not read it."""

    def __init__(self, transport: asyncio.SubprocessTransport) -> None:
        self._pipe = cast(asyncio.WriteTransport, transport.get_pipe_transport(0))

    def write(self, data: bytes) -> None:
        if not self._pipe.is_closing():
            self._pipe.write(data)

    def say(self, answer: Mapping[str, Any]) -> None:
        """Write a line of JSON."""
        self.write(_encoded(answer) + b"\n")

    def close(self) -> None:
        if not self._pipe.is_closing():
            self._pipe.write_eof()
