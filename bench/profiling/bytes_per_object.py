"""Measure the memory that each kind of object in the state takes, and compare it with the account
of `coord.core.base.sizes`.

Each kind is measured in a separate process, by the growth of that process.

    scripts/bytes_per_object [--count N] [--markdown]
"""

from __future__ import annotations

import argparse
import gc
import json
import os
import subprocess
import sys
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any, Final

from coord.core.attachments.commands import WriteBlob
from coord.core.auth.tokens import CreateToken, RevokeCertificate
from coord.core.auth.users import PutRole, PutUser
from coord.core.base.levels import HIGHEST_LEVEL
from coord.core.base.limits import LIMITS
from coord.core.base.refusal import Rejected
from coord.core.base.request import RequestId
from coord.core.batch import Batch, Command, Reply, Request
from coord.core.boards.commands import WriteBoard
from coord.core.cluster.commands import RaiseLevel
from coord.core.domains import state_size
from coord.core.history.commands import SetQueueHistory
from coord.core.journal.commands import JournalItem, WriteJournal
from coord.core.journal.sealing import SealJournals
from coord.core.journal.state import EntryState
from coord.core.kv.writes import KvCompact, KvPut
from coord.core.locks.commands import AcquireLock
from coord.core.machine import Machine
from coord.core.mailboxes.sending import SendMessage
from coord.core.mailboxes.settings import SetMember
from coord.core.schedules.commands import PutSchedule
from coord.core.schedules.records import Timing
from coord.core.scheduling.commands import SetLimit
from coord.core.scheduling.needs import Demands, Needs
from coord.core.scheduling.overrides import SetKeyBudget
from coord.core.sessions.commands import OpenSession, SessionOpened
from coord.core.tasks.commands.claim import Claimed, ClaimTasks
from coord.core.tasks.commands.queues import SetNamespaceQuota, SetQueue
from coord.core.tasks.commands.reports import CompleteItem, CompleteTasks, FailItem, FailTasks
from coord.core.tasks.commands.submit import SubmitTasks
from coord.core.tasks.records import serial_of
from coord.core.tasks.spec import TaskSpec
from coord.core.topics.commands import Publish, PutTopic
from coord.core.topics.consuming import Subscribe
from coord.core.topics.records import NewMessage
from coord.core.waits.commands import WaitTask
from coord.core.workflows.definitions.model import Approval, Definition, Node
from coord.core.workflows.operations.definitions import PutDefinition
from coord.core.workflows.operations.start import StartWorkflow
from coord.storage.values.inventory import Inventory

BATCH: Final = 100
_LIMITED: Final = Needs(Demands(limits=(("l", 1),)))
PAYLOAD_BYTES: Final = 100
RESULT_BYTES: Final = 50
_MANY: Final = 10_000_000
_HIGH_LIMITS: Final = replace(
    LIMITS, max_users=_MANY, max_roles=_MANY, max_revocations=_MANY, max_namespace_quotas=_MANY
)
ROOT: Final = Path(__file__).resolve().parents[2]


class Filler:
    """A state machine at the newest feature level, and the methods that fill it."""

    def __init__(self) -> None:
        self.machine = Machine(limits=_HIGH_LIMITS)
        self.inventory = Inventory()
        self.now_ms = 0
        self.do(RaiseLevel(HIGHEST_LEVEL))
        self.owner = self.open("owner")
        self.held: list[tuple[str, int]] = []  # tasks with their tokens

    def do(self, *commands: Command, session_id: int = 0, sequence: int = 0) -> list[Reply]:
        """Apply one batch, some milliseconds after the previous one."""
        self.now_ms += 10
        request_id = RequestId(session_id, sequence, 0) if session_id else None
        requests = [Request(command, request_id) for command in commands]
        applied = self.machine.apply(Batch(self.now_ms, self.now_ms, requests))
        for value in applied.values:
            self.inventory.add(value.ref.key)
        return applied.replies

    def open(self, name: str) -> int:
        reply = self.do(OpenSession(LIMITS.max_ttl_ms, os.urandom(16), name=name))[0]
        assert isinstance(reply, SessionOpened), reply
        return reply.session_id

    def submit(self, at: int, key: str = "") -> None:
        self.do(
            SubmitTasks(
                [
                    TaskSpec(
                        "q", os.urandom(PAYLOAD_BYTES), idempotency_key=key and f"{key}-{at}-{one}"
                    )
                    for one in range(BATCH)
                ]
            )
        )

    def finish_chores(self) -> None:
        """Apply entries until no work is left over from earlier ones."""
        while self.machine.has_chores:
            self.do()

    def claim(self) -> list[tuple[str, int]]:
        claim = ClaimTasks(("q",), BATCH, LIMITS.max_ttl_ms, "worker")
        reply = self.do(claim, session_id=self.owner)[0]
        assert isinstance(reply, Claimed), reply
        return [(task_id, token) for task_id, token, *_ in reply.tasks]

    def complete(self) -> None:
        items = [CompleteItem(*held, os.urandom(RESULT_BYTES)) for held in self.claim()]
        self.do(CompleteTasks(items))


def _pending(filler: Filler, at: int) -> None:
    filler.submit(at)


def _claimed(filler: Filler, at: int) -> None:
    filler.submit(at)
    filler.claim()


def _completed(filler: Filler, at: int) -> None:
    filler.submit(at)
    filler.complete()


def _tombstone(filler: Filler, at: int) -> None:
    if not at:
        filler.do(SetQueue("q", quota_tasks=1, policy=2))
    for one in range(BATCH):
        name = f"some-key-{at}-{one}"
        filler.do(SubmitTasks([TaskSpec("q", b"", idempotency_key=name)]))
        filler.complete()


def _keyed(filler: Filler, at: int) -> None:
    filler.submit(at, "some-key")
    filler.complete()


def _dead(filler: Filler, at: int) -> None:
    filler.submit(at)
    filler.do(FailTasks([FailItem(*held, "it failed", False) for held in filler.claim()]))


def _step(filler: Filler, at: int) -> None:
    if not at:
        filler.submit(at)
        filler.held = filler.claim()
    items = [
        JournalItem(*held, f"some_step:{at}", EntryState.STEP, os.urandom(RESULT_BYTES))
        for held in filler.held
    ]
    filler.do(WriteJournal(items), session_id=filler.owner)


def _step_key(line: int) -> str:
    """Return a key like the SDK's: a digest of the arguments, and a hint about the call site."""
    return f"think:{os.urandom(8).hex()}\x1f{line:042}"


def _waiting_run(filler: Filler, at: int) -> None:
    filler.submit(at)
    filler.held = filler.claim()
    for step, size in enumerate((400, 2_000) * 5):
        items = [
            JournalItem(*held, _step_key(step), EntryState.STEP, os.urandom(size))
            for held in filler.held
        ]
        filler.do(WriteJournal(items), session_id=filler.owner)
    waits = [WaitTask(*held, f"go\x1f{0:033}", ("go",), None) for held in filler.held]
    filler.do(*waits, session_id=filler.owner)


def _sealed_run(filler: Filler, at: int) -> None:
    _waiting_run(filler, at)
    filler.do(*[SealJournals((serial_of(task_id),)) for task_id, _ in filler.held])


def _waiting_with_key(filler: Filler, at: int) -> None:
    if not at:
        filler.do(SetLimit("l", slots=1, by="user"))
    specs = []
    for one in range(BATCH):
        labels = {"user": f"user-{at}-{one}"}
        specs.append(TaskSpec("q", os.urandom(PAYLOAD_BYTES), needs=_LIMITED, labels=labels))
    filler.do(SubmitTasks(specs))


def _claimed_with_key(filler: Filler, at: int) -> None:
    _waiting_with_key(filler, at)
    filler.claim()


def _session(filler: Filler, at: int) -> None:
    for one in range(BATCH):
        filler.open(f"client-{at}-{one}")


def _queue(filler: Filler, at: int) -> None:
    filler.do(*[SetQueue(f"queue-{at}-{one}", quota_tasks=5) for one in range(BATCH)])


def _lock(filler: Filler, at: int) -> None:
    locks = [AcquireLock(f"lock-{at}-{one}", "holder", 60_000, 0) for one in range(BATCH)]
    filler.do(*locks, session_id=filler.owner)


def _waiter(filler: Filler, at: int) -> None:
    if at % 50 == 0:
        filler.do(AcquireLock(f"lock-{at}", "holder", 0, 0), session_id=filler.owner)
    name = f"lock-{at - at % 50}"
    waits = [AcquireLock(name, f"h-{at}-{one}", 0, 60_000_000) for one in range(BATCH)]
    filler.do(*waits, session_id=filler.owner)


def _key(filler: Filler, at: int) -> None:
    for one in range(BATCH):
        filler.do(KvPut(b"some/key/%d/%d" % (at, one), os.urandom(PAYLOAD_BYTES)))
    filler.do(KvCompact(filler.machine.revision))


def _changed_key(filler: Filler, at: int) -> None:
    filler.do(*[KvPut(b"k%d" % one, os.urandom(PAYLOAD_BYTES)) for one in range(BATCH)])


def _reply(filler: Filler, at: int) -> None:
    if at % 40 == 0:
        filler.owner = filler.open(f"client-{at}")
    for one in range(BATCH):
        sequence = 1 + at % 40 * BATCH + one
        filler.do(KvPut(b"k", b"v"), session_id=filler.owner, sequence=sequence)
    filler.do(KvCompact(filler.machine.revision))


def _define(filler: Filler, name: str, *nodes: Node) -> None:
    filler.do(PutDefinition(Definition(name, nodes), b"source", name))


def _start(filler: Filler, name: str, at: int) -> None:
    for one in range(BATCH):
        given = os.urandom(PAYLOAD_BYTES)
        filler.do(StartWorkflow(f"{name}-{at}-{one}", name, given))


def _approval(filler: Filler, at: int) -> None:
    if not at:
        _define(filler, "approval", Node("ok", Approval(("editor",))))
    _start(filler, "approval", at)


def _live_nodes(filler: Filler, at: int) -> None:
    if not at:
        nodes = [Node(f"n{one}", TaskSpec("q", b"", type="t")) for one in range(BATCH)]
        _define(filler, "wide", *nodes)
    filler.do(StartWorkflow(f"wide-{at}", "wide", b""))
    filler.finish_chores()


def _each(make: Callable[[str, str], Command]) -> Callable[[Filler, int], None]:
    """Return a function that creates each object with one command. `make` receives a new name, and
    an owner that is the same for a whole batch."""

    def fill(filler: Filler, at: int) -> None:
        for reply in filler.do(*[make(f"name-{at}-{one}", f"owner-{at}") for one in range(BATCH)]):
            assert not isinstance(reply, Rejected), reply

    return fill


def _override(filler: Filler, at: int) -> None:
    filler.do(SetLimit(f"owner-{at}", budget=5, by="user"))
    _each(lambda name, owner: SetKeyBudget(owner, name, 9))(filler, at)


def _spent_key(filler: Filler, at: int) -> None:
    if not at:
        filler.do(SetLimit("l", budget=5, by="user"))
    labels = [{"user": f"user-{at}-{one}"} for one in range(BATCH)]
    specs = [TaskSpec("q", b"", needs=_LIMITED, labels=one, retention_ms=1) for one in labels]
    filler.do(SubmitTasks(specs))
    filler.complete()
    filler.do()


def _token(filler: Filler, at: int) -> None:
    filler.do(PutUser(f"owner-{at}"))
    _each(lambda _, owner: CreateToken(os.urandom(32), owner))(filler, at)


_SPEC: Final = TaskSpec("q", b"", type="t")
_LASTING: Final[dict[str, Callable[[str, str], Command]]] = {
    "exclusion": lambda name, _: SetQueueHistory(name, False),
    "weight": lambda name, owner: SetQueue(owner, weights={name: 2}),
    "limit": lambda name, _: SetLimit(name, slots=1),
    "definition": lambda name, _: PutDefinition(Definition(name, (Node("n", _SPEC),)), b"", name),
    "schedule": lambda name, _: PutSchedule(name, Timing(every_ms=3_600_000), _SPEC),
    "topic": lambda name, _: PutTopic(name),
    "subscription": lambda name, owner: Subscribe(owner, name, {}),
    "message": lambda _, owner: Publish([NewMessage(owner, b"")]),
    "mailbox": lambda name, _: SendMessage(name, "", "", b""),
    "member": lambda name, owner: SetMember(owner, name),
    "entry": lambda name, owner: WriteBoard(owner, "", name),
    "blob": lambda name, _: WriteBlob(0, 0, name.encode(), True, name),
    "quota": lambda name, _: SetNamespaceQuota(name, 1, 0),
    "role": lambda name, _: PutRole(name, ()),
    "user": lambda name, _: PutUser(name),
    "revocation": lambda *_: RevokeCertificate(os.urandom(8).hex().lstrip("0")),
}

KINDS: Final[dict[str, tuple[str, Callable[[Filler, int], None]]]] = {
    "pending": (f"pending task, payload of {PAYLOAD_BYTES} bytes", _pending),
    "claimed": ("the same, claimed", _claimed),
    "limited": ("pending task, with a key of a limit", _waiting_with_key),
    "holding": ("the same, claimed", _claimed_with_key),
    "completed": (f"completed task, result of {RESULT_BYTES} bytes", _completed),
    "keyed": ("the same with an idempotency key", _keyed),
    "dead": ("dead task with its payload", _dead),
    "tombstone": ("idempotency key of a purged task", _tombstone),
    "step": (f"recorded step, outcome of {RESULT_BYTES} bytes", _step),
    "waiting": ("waiting run, ten outcomes of 400 or 2,000 bytes", _waiting_run),
    "sealed": ("the same, sealed", _sealed_run),
    "session": ("session", _session),
    "queue": ("queue without tasks", _queue),
    "lock": ("lock", _lock),
    "waiter": ("waiter for a lock", _waiter),
    "key": (f"key with a value of {PAYLOAD_BYTES} bytes", _key),
    "change": ("the same, earlier value in the history", _changed_key),
    "reply": ("kept reply of a put", _reply),
    "approval": ("workflow that waits for an approval, with its history", _approval),
    "node": ("node of a workflow with its task, ready, with its history", _live_nodes),
    "spending": ("spending of one key of a budget", _spent_key),
    "override": ("budget override", _override),
    "token": ("token", _token),
    **{kind: (kind, _each(make)) for kind, make in _LASTING.items()},
}


def measure(kind: str, count: int) -> dict[str, float]:
    """Return the growth of this process and of the account, in bytes per object."""
    filler = Filler()
    fill = KINDS[kind][1]
    fill(filler, 0)
    gc.collect()
    memory, account = _resident_bytes(), state_size(filler.machine.state)
    for at in range(1, count // BATCH + 1):
        fill(filler, at)
    gc.collect()
    made = count // BATCH * BATCH
    return {
        "measured": (_resident_bytes() - memory) / made,
        "account": (state_size(filler.machine.state) - account) / made,
    }


def _resident_bytes() -> int:
    with open("/proc/self/statm", encoding="ascii") as file:
        return int(file.read().split()[1]) * os.sysconf("SC_PAGE_SIZE")


def _in_a_process(kind: str, count: int) -> dict[str, float]:
    argv = [sys.executable, "-m", "bench.profiling.bytes_per_object", "--one", kind]
    done = subprocess.run(
        [*argv, "--count", str(count)], cwd=ROOT, check=True, capture_output=True, text=True
    )
    found: dict[str, float] = json.loads(done.stdout)
    return found


def main(argv: list[str] | None = None) -> None:
    """Print the table, or a single measurement."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--count", type=int, default=50_000, help="objects of each kind")
    parser.add_argument("--markdown", action="store_true")
    parser.add_argument("--one", choices=KINDS, help=argparse.SUPPRESS)
    wanted: Any = parser.parse_args(argv)
    if wanted.one:
        print(json.dumps(measure(wanted.one, wanted.count)))
        return
    cells = [("object", "measured", "account")]
    for kind, (what, _) in KINDS.items():
        found = _in_a_process(kind, wanted.count)
        cells.append((what, f"{found['measured']:,.0f}", f"{found['account']:,.0f}"))
    if wanted.markdown:
        cells.insert(1, ("---", "---:", "---:"))
        for row in cells:
            print(f"| {' | '.join(row)} |")
    else:
        for row in cells:
            print(f"{row[0]:<50} {row[1]:>10} {row[2]:>10}")
        print("bytes each")


if __name__ == "__main__":
    main()
