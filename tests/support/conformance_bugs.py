"""Bugs that the conformance suite must catch, at least one for each of its checks.

Most are edits of the guide's worker. For the parts that it does not claim, they replace a call of
the Python SDK.
"""

from __future__ import annotations

import re
import shlex
import shutil
import sys
import textwrap
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path

from tests.support.grpc_stubs import EXAMPLE

PYTHON = shlex.quote(sys.executable)
SDK_OPTIONS = "--slots 4 --lease-ttl-ms $CONFORMANCE_LEASE_MS"
SDK_PRELUDE = """
import asyncio, contextlib
from agentnode import *

def replaces(name, owner=Context):
    def replace(new):
        old = getattr(owner, name)
        setattr(owner, name, lambda self, *args, **kwargs: new(old, self, *args, **kwargs))
    return replace
"""


@dataclass(frozen=True)
class Bug:
    """`found` matches the failure. A bug that `hangs` shows only when the timeout expires."""

    name: str
    check: str
    found: str
    edits: Mapping[str, str] = field(default_factory=dict)
    patch: str = ""
    hangs: bool = False

    def edited_worker(self) -> str:
        source = (EXAMPLE / "worker.py").read_text()
        for old, new in self.edits.items():
            assert old in source, f"the guide's worker no longer contains {old!r}"
            source = source.replace(old, new)
        return source

    def plant(self, folder: Path, stubs: Path) -> str:
        """Write the worker into a folder, and return its command."""
        if self.patch:
            handlers = "\nfrom chaos.handlers.conformance import agent\n"
            (folder / "planted.py").write_text(SDK_PRELUDE + textwrap.dedent(self.patch) + handlers)
            module = shlex.quote(str(folder / "planted.py"))
            return f"{PYTHON} -m agentnode run {module} {SDK_OPTIONS}"
        (folder / "worker.py").write_text(self.edited_worker())
        script = shutil.copy(EXAMPLE / "conformance.py", folder)
        return shlex.join(["env", f"PYTHONPATH={stubs}", sys.executable, str(script)])

    def matches(self, expected: str, happened: str) -> bool:
        return re.search(self.found, f"{expected}, but {happened}") is not None


_EXECUTE = "Run(session, tasks[0]).execute(handlers[tasks[0].type])"
_LEASE = 'self._lease = {"task_id": task.task_id, "fencing_token": task.fencing_token}'
_RESULT = 'item = {**self._lease, "result": result.encode()}'
_NEXT_NODE = "self._current = (index + 1) % len(self._channels)"
_BEGIN = 'result = only_result(self._session.write(JournalStub, "Write", request))'
_EXIT = 'self._session.write(LocksStub, "Exit"'
_RETRYABLE = "not isinstance(error, PermanentError)"
IN_THREADS = {
    _EXECUTE: "threading.Thread(target=Run(session, tasks[0]).execute, "
    "args=[handlers[tasks[0].type]]).start()",
    "request.header.acked_below = ": "",
    "POLL_MS = 2_000": "POLL_MS = 2_000; LEASES = {}",
}
_NEW_SEQUENCE = {
    _NEXT_NODE: f"""{_NEXT_NODE}
            if hasattr(request, "header") and request.header.sequence:
                request.header.sequence = next(SEQUENCES)""",
    "self._sequence += 1": "self._sequence = next(SEQUENCES)",
    "POLL_MS = 2_000": "POLL_MS = 2_000; SEQUENCES = iter(range(1, 2**32))",
}
_NO_HEARTBEATS = {"self.task.lease_ttl_ms / 3 / 1000": "3600"}
_UNCHECKED = """
from agentnode.replay.strict.gate import Gate

@replaces("judge_of", Gate)
def judge_of(old, gate, scope):
    return None
"""
_CHILD_FOR_EACH_ATTEMPT = """
@replaces("call")
def call(old, ctx, child, value):
    return old(ctx, child, f"{value} {ctx._attempt}")
"""

BUGS = (
    Bug(
        "a false payload is taken for none",
        "values",
        'the result "" from echo, but it was null',
        {'json.loads(self.task.payload or b"null")': "json.loads(self.task.payload) or None"},
    ),
    Bug("no error is retryable", "retry", "is dead", {_RETRYABLE: "False"}),
    Bug("every error is retryable", "permanent-error", "there were 3", {_RETRYABLE: "True"}),
    Bug(
        "a task is completed when it starts",
        "crash",
        "is completed",
        {
            "self._load_steps()": 'self.task.type == "work" and self._session.write('
            'TasksStub, "Complete", task_pb2.CompleteRequest(items=[self._lease]))'
        },
    ),
    Bug(
        "the task types are not named",
        "other-types",
        "the worker claimed it",
        {"types=list(handlers)": "", "handlers[tasks[0].type]": "handlers.get(tasks[0].type)"},
    ),
    Bug("leases are not renewed", "renewal", "renewed, but it was lost", _NO_HEARTBEATS),
    Bug(
        "only the event loop renews leases",
        "blocked-handler",
        "renewed, but it was lost",
        patch="""
        @replaces("__init__", Worker)
        def __init__(old, worker, *args, keeper):
            old(worker, *args)
        """,
    ),
    Bug(
        "a commit after a lost lease",
        "stale-result",
        "the former holder has made it completed",
        {
            _RESULT: f"{_RESULT}; item['fencing_token'] = self._session.cluster.call(TasksStub, "
            "'Get', task_pb2.GetTaskRequest(task_id=self.task.task_id)).task.fencing_token"
        },
    ),
    Bug(
        "the end of the session is fatal",
        "ended-session",
        "the worker exited with status 1: .*SESSION_NOT_FOUND",
        {'error.reason != "SESSION_NOT_FOUND"': "True"},
    ),
    Bug(
        "a claim is retried with a new sequence",
        "lost-claim-reply",
        "the claim was lost, but nothing happened .* is claimed",
        _NEW_SEQUENCE,
        hangs=True,
    ),
    Bug(
        "only the first endpoint is used",
        "killed-leader",
        "the leader was killed, but nothing happened",
        {_NEXT_NODE: "pass"},
        hangs=True,
    ),
    Bug(
        "calls have no deadline",
        "frozen-leader",
        "is frozen, but nothing happened",
        {", timeout=timeout_s": ""},
        hangs=True,
    ),
    Bug(
        "all tasks share one lease",
        "parallel-tasks",
        "to be completed, but nothing happened",
        {**IN_THREADS, _LEASE: f"{_LEASE}; LEASES.update(self._lease); self._lease = LEASES"},
        hangs=True,
    ),
    Bug(
        "leases are stored by task ID",
        "claimed-again",
        "from the handler with the current lease, but it was",
        {
            **IN_THREADS,
            _LEASE: "self._lease = LEASES.setdefault(task.task_id, {}); "
            "self._lease.update(task_id=task.task_id, fencing_token=task.fencing_token)",
        },
    ),
    Bug(
        "a rejected heartbeat is ignored",
        "cancel",
        '"cancelled" after the task was cancelled, but nothing happened',
        {"self.lost.set()": "pass"},
        hangs=True,
    ),
    Bug(
        "SIGTERM ends the worker immediately",
        "drain",
        "after SIGTERM, but nothing happened",
        {"signal.SIGTERM, signal.SIGINT": "[signal.SIGINT]"},
        hangs=True,
    ),
    Bug(
        "a step is not replayed",
        "step-replay",
        'value 3 after a crash in it, but .* reported "step" with the value 1',
        {"self._load_steps()": "pass"},
    ),
    Bug(
        "steps with one name share an outcome",
        "step-replay",
        "with the value 2, but .* is completed",
        {"self._counts[name] += 1": "self._counts[name] = 1"},
    ),
    Bug(
        "a retry starts from nothing",
        "step-retry",
        'after step 2 failed, but .* reported "step" with the value 1',
        {"self.task.handover.journal_length > 0": "self.task.attempt == 1"},
    ),
    Bug(
        "a rejected step goes unnoticed",
        "stale-step",
        'does nothing more, but .* reported "step" with the value 2',
        {'if result.HasField("error"):': "if False:"},
    ),
    Bug(
        "an effect runs twice",
        "interrupted-effect",
        'after a crash in the effect, but .* reported "effect"',
        {'"outcome": outcome}': '"outcome": outcome, "repeatable": state == 2}'},
    ),
    Bug(
        "an effect's key differs between leases",
        "effect-replay",
        'after a crash, but .* reported "effect"',
        {"key = self._key(name)": "key = f'{name} {self.task.fencing_token}'"},
    ),
    Bug(
        "an effect starts after a lost lease",
        "stale-effect",
        'does nothing more, but .* reported "effect"',
        {_BEGIN: 'result = self._session.write(JournalStub, "Write", request).results[0]'},
    ),
    Bug(
        "a write is retried with a new sequence",
        "lost-journal-reply",
        'its write was lost, but .* reported "after" with the value "unknown"',
        _NEW_SEQUENCE,
    ),
    Bug(
        "output is sent as text",
        "live-output",
        "while the handler runs, but it was",
        patch="""
        @replaces("emit")
        def emit(old, ctx, chunk):
            old(ctx, str(chunk))
        """,
    ),
    Bug(
        "output is not sent to a new leader",
        "output-after-failover",
        "from the new leader, but",
        patch="""
        from coord.client.tasks.emitting import Emitter

        @replaces("leader", Emitter)
        def leader(old, emitter, term):
            if not hasattr(Emitter, "first_term"):
                Emitter.first_term = term
                old(emitter, term)
        """,
        hangs=True,
    ),
    Bug(
        "a sleep holds its worker",
        "sleep",
        "suspended for an hour, but nothing happened .* is claimed",
        patch="""
        @replaces("sleep")
        def sleep(old, ctx, duration_ms):
            return asyncio.sleep(duration_ms / 1000)
        """,
        hangs=True,
    ),
    Bug(
        "a sleep is too short",
        "sleep",
        'suspended for an hour, but .* reported "awake"',
        patch="""
        @replaces("sleep")
        def sleep(old, ctx, duration_ms):
            return asyncio.sleep(0)
        """,
    ),
    Bug(
        "waits with one name share a signal",
        "signal-order",
        r'in its second wait, but .* \["early", "early"\]',
        patch="""
        @replaces("wait")
        async def wait(old, ctx, signal, **options):
            if signal not in vars(ctx):
                vars(ctx)[signal] = await old(ctx, signal, **options)
            return vars(ctx)[signal]
        """,
    ),
    Bug(
        "a retry waits again",
        "signal-timeout",
        'in the next attempt, but .* "too late"',
        patch="""
        @replaces("wait")
        async def wait(old, ctx, signal, **options):
            for _ in range(ctx._attempt):
                with contextlib.suppress(WaitTimeoutError):
                    return await old(ctx, signal, **options)
            return "timeout"
        """,
    ),
    Bug(
        "an approval is not awaited",
        "granted-approval",
        'is decided, but .* reported "publish"',
        patch="""
        @replaces("approve")
        async def approve(old, ctx, name, content):
            return content
        """,
    ),
    Bug(
        "any decision counts as an approval",
        "rejected-approval",
        'reported "publish"',
        patch="""
        @replaces("approve")
        async def approve(old, ctx, name, content):
            with contextlib.suppress(ApprovalRejectedError):
                await old(ctx, name, content)
        """,
    ),
    Bug(
        "each attempt has a child of its own",
        "child-replay",
        'in the parent\'s next attempt, but .* reported "work"',
        patch=_UNCHECKED + _CHILD_FOR_EACH_ATTEMPT,
    ),
    Bug(
        "a failed child has an empty result",
        "child-failure",
        'with the value "failed" from the parent, but .* reported "after"',
        patch="""
        @replaces("call")
        async def call(old, ctx, child, value):
            with contextlib.suppress(TaskFailedError):
                return await old(ctx, child, value)
        """,
    ),
    Bug("a replay skips an approval", "skipped-approval", 'reported "publish"', patch=_UNCHECKED),
    Bug("a replay replaces an effect", "replaced-effect", 'reported "transfer"', patch=_UNCHECKED),
    Bug(
        "a queued block is entered",
        "lock-queue",
        'while its lock is taken, but .* reported "read"',
        {"self._wait(entry.signal)": '{"fencing_token": 1}'},
    ),
    Bug(
        "a failed attempt releases its lock",
        "lock-retry",
        'to hold the lock "retry", but it is free',
        {"= outer\n        call": "= outer\n            call", _EXIT: f"    {_EXIT}"},
    ),
    Bug(
        "a retry uses the recorded token of its lock",
        "lock-retry",
        "a write with the read and the token .* in the next attempt",
        {"renewed.get(block, 0)": "0"},
    ),
    Bug(
        "a run continues without its lock",
        "lost-lock",
        'lost its lock, but .* reported "write"',
        {"self._missing_lock = name": "pass"},
    ),
    Bug(
        "a stop is not confirmed",
        "stop-confirmation",
        "to be free once the cancelled step has ended, but nothing happened",
        {'failed.results[0].HasField("error")': "False"},
        hangs=True,
    ),
    Bug(
        "the heartbeats end with the lease",
        "slow-stop",
        'to hold the lock "slow", but it is free',
        {"self.lost.set()": "return self.lost.set()"},
    ),
    Bug(
        "a stop is confirmed while a step runs",
        "slow-stop",
        'to hold the lock "slow", but it is free',
        {
            "self.lost.set()": 'self._session.write(TasksStub, "Release", '
            "task_pb2.ReleaseRequest(items=[self._lease]))"
        },
    ),
)
