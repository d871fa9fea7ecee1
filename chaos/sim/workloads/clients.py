"""Simulated clients.

Each client has a session and performs one operation after another. It repeats an unanswered request
at another node, under the same sequence number, until it gets an answer or gives up.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from random import Random
from typing import Any, Protocol

from chaos.sim.clock import SimClock
from chaos.sim.invariants import Violation
from chaos.sim.nodes.service import CALL_S, Done, Outcome, Service, item_of
from chaos.sim.plan import SimPlan
from chaos.sim.promises import Promises
from chaos.sim.workloads.children import Parenting
from chaos.sim.workloads.journals import Journaling, journal_for
from chaos.sim.workloads.large import Uploading
from chaos.sim.workloads.order import Ordering
from chaos.sim.workloads.scheduling import QUEUE, Scheduling
from chaos.sim.workloads.sizes import BULK_KEYS, MAX_REQUEST_BYTES, Sizes
from chaos.sim.workloads.waits import Waiting
from chaos.sim.workloads.workflows import Flowing
from coord.core.base.limits import LIMITS
from coord.core.base.refusal import Reason, Rejected
from coord.core.journal.commands import JournalWritten
from coord.core.journal.state import EntryState
from coord.core.kv.transactions import KvTxnReply
from coord.core.locks.commands import LockReply
from coord.core.sessions.commands import SessionOpened
from coord.core.tasks.commands.claim import Claimed
from coord.core.tasks.commands.reports import ItemOutcomes
from coord.core.tasks.lifecycle.admitting import Submitted
from coord.core.waits.commands import Signalled, Waited
from coord.core.workflows.operations.start import WorkflowStarted
from coord.node.codec.envelope import EnvelopeItem
from coord.node.codec.kv import KvKind
from coord.node.codec.locks import LockKind
from coord.node.codec.row import Kind
from coord.node.codec.sessions import SessionKind
from coord.node.codec.tasks.commands import TaskKind
from coord.node.codec.tasks.journal import JournalKind
from coord.node.codec.tasks.waits import WaitKind
from coord.pb import etcd_rpc_pb2, journal_pb2, lock_pb2, session_pb2, task_pb2

SESSION_MS = 3_000
LEASE_MS = 1_500
HOLD_BACK_MS = 250  # the time for which the proposer may hold back a heartbeat
ATTEMPT_S = CALL_S
PATIENCE_S = 4.0
WAKE_S = 1.0  # the time after the healing at which long pauses end, if no write has succeeded
CLAIM_WAITS_S = (0.0, 0.1, 0.4)
KEYS = ("a", "b", "c")
LOCKS = ("red", "green")


class ClientPort(Protocol):
    """The connection of a client to the nodes."""

    def ask(self, node_id: str, action: Callable[[Service, Done], None], done: Done) -> None:
        """Send a request, and call back with the answer some time later, or never."""
        ...


@dataclass(slots=True)
class _Call:
    """One operation and its attempts."""

    f: str
    key: str | None
    value: Any
    action: Callable[[Service, Done], None]
    finish: Callable[[Any], tuple[bool, Any]]  # reply -> (ok or fail, value for the history)
    asked_at: float
    repeatable: bool  # repeating it changes nothing
    attempt: int = 0
    uncertain: bool = False  # an earlier attempt may still take effect
    over: bool = False


class SimClient:
    """One client. After `stopped` is set, it begins nothing new."""

    def __init__(
        self, number: int, plan: SimPlan, clock: SimClock, port: ClientPort, promises: Promises
    ) -> None:
        self.number = number
        self.stopped = False
        self.busy = False  # while an operation is under way
        self._plan = plan
        self._clock = clock
        self._port = port
        self._promises = promises
        self._rng = Random(f"client/{plan.seed}/{number}")
        self._sizes = Sizes(plan, number)
        self._scheduling = Scheduling(plan, number)
        self._journals = Journaling(plan, number, promises.deeds)
        self._waiting = Waiting(plan, number, promises.signals)
        self._flows = Flowing(plan, number, promises.flows)
        self._parenting = Parenting(plan, number, promises.families)
        self._ordering = Ordering(plan, number)
        self._uploading = Uploading(plan, number, promises.large)
        self._process = number
        self._made = 0
        self._target = self._rng.choice(plan.all_ids)
        self._session = 0
        self._sequence = 0
        self._tasks: list[tuple[str, int]] = []
        self._locks: dict[str, int] = {}
        self._last_written: dict[str, int] = {}
        clock.after(self._rng.uniform(0, 0.5), self._next)

    # The operations

    def _next(self) -> None:
        if self.stopped:
            return
        rng = self._rng
        if not self._session:
            self._open_session()
            return
        choices: list[Callable[[], None]] = [self._read, self._read, self._write, self._write]
        choices += [self._cas, self._submit, self._acquire]
        choices += [self._complete, self._heartbeat] if self._tasks else [self._claim, self._claim]
        if self._locks:
            choices.append(self._release)
        if self._sizes.chance(0.15):
            choices = [self._bulk]
        if self._scheduling.changes():
            choices = [self._reschedule]
        if self._flows.works():
            choices = [self._complete if self._tasks else self._claim]
        if self._journals.acts(self._tasks):
            choices = [self._journal]
        if self._waiting.acts():
            choices = [self._wait if self._tasks and self._waiting.waits() else self._signal]
        if self._flows.acts():
            choices = [self._workflow]
        if self._parenting.acts():
            choices = [self._cancel_parent]
        if self._uploading.acts():
            choices = [self._large]
        rng.choice(choices)()

    def _open_session(self) -> None:
        self._made += 1
        nonce = b"%d-%d" % (self.number, self._made)
        as_worker = self._scheduling.session()
        request = session_pb2.OpenSessionRequest(ttl_ms=SESSION_MS, nonce=nonce, **as_worker)
        raw = request.SerializeToString()

        def finish(reply: Any) -> tuple[bool, Any]:
            if isinstance(reply, SessionOpened):
                self._session, self._sequence = reply.session_id, 0
                return True, reply.session_id
            return False, None

        item = self._signed(item_of(SessionKind.OPEN_SESSION, raw))
        self._begin("open", None, None, lambda s, d: s.write(item, d), finish)

    def _read(self) -> None:
        key = self._rng.choice(KEYS)

        def finish(reply: Any) -> tuple[bool, Any]:
            return True, None if reply is None else int(reply)

        raw_key = key.encode()
        self._begin("read", key, None, lambda s, d: s.get(raw_key, d), finish, repeatable=True)

    def _write(self) -> None:
        key, value = self._rng.choice(KEYS), self._new_value()
        raw = etcd_rpc_pb2.PutRequest(key=key.encode(), value=self._text(value))
        self._log("write", key, value, KvKind.KV_PUT, raw, lambda reply: (True, value))

    def _cas(self) -> None:
        key, new = self._rng.choice(KEYS), self._new_value()
        old = self._last_written.get(key)
        if old is None:
            self._write()
            return
        compare = etcd_rpc_pb2.Compare(
            key=key.encode(),
            target=etcd_rpc_pb2.Compare.VALUE,
            result=etcd_rpc_pb2.Compare.EQUAL,
            value=self._text(old),
        )
        put = etcd_rpc_pb2.PutRequest(key=key.encode(), value=self._text(new))
        raw = etcd_rpc_pb2.TxnRequest(
            compare=[compare], success=[etcd_rpc_pb2.RequestOp(request_put=put)]
        )

        def finish(reply: Any) -> tuple[bool, Any]:
            return isinstance(reply, KvTxnReply) and reply.succeeded, [old, new]

        self._log("cas", key, [old, new], KvKind.KV_TXN, raw, finish)

    def _submit(self) -> None:
        payloads: list[bytes] = []
        size = 0
        for _ in range(self._sizes.count(1, LIMITS.max_batch_items)):
            payload = self._sizes.padded(self._new_value(), LIMITS.max_payload_bytes)
            size += len(payload)
            if payloads and size > MAX_REQUEST_BYTES:
                break
            payloads.append(payload)
        needs, gang = self._scheduling.needs(), self._scheduling.gang()
        if gang:
            payloads = payloads[:1] * gang  # equal, so that they have one type
        else:
            needs = self._ordering.needs(self._scheduling.sticky(needs))
        labels = self._scheduling.labels()
        raw = task_pb2.SubmitRequest(
            tasks=[
                # The type identifies a task after its completion, when it no longer has a payload.
                task_pb2.TaskSpec(
                    queue=QUEUE,
                    type=payload.decode().rstrip(),
                    payload=payload,
                    max_attempts=1_000,
                    needs=needs,
                    labels=labels,
                )
                for payload in payloads
            ],
            gang=gang > 0,
        )
        self._parenting.name_parent(raw, self._tasks)

        def finish(reply: Any) -> tuple[bool, Any]:
            if not isinstance(reply, Submitted):
                return False, None
            made = [task_id for task_id, _, _ in reply.tasks]
            self._promises.submitted.update(zip(made, payloads, strict=True))
            self._parenting.accepted(raw, [serial for _, serial, _ in reply.tasks])
            return True, made[0] if len(made) == 1 else made

        value = payloads[0].decode().rstrip()
        self._log("submit", QUEUE, value, TaskKind.SUBMIT_TASKS, raw, finish)

    def _claim(self) -> None:
        asked_at = self._clock.now
        count = self._sizes.count(self._rng.choice((1, 1, 3)), LIMITS.max_batch_items)
        raw = task_pb2.ClaimRequest(queues=[QUEUE], max_tasks=count, lease_ttl_ms=LEASE_MS)

        def finish(reply: Any) -> tuple[bool, Any]:
            if not isinstance(reply, Claimed):
                return False, None
            for task_id, token, _, ttl_ms in reply.tasks:
                self._tasks.append((task_id, token))
                self._promises.granted(
                    ("task", task_id), self.number, token, asked_at, self._clock.now, ttl_ms
                )
            return True, [list(task) for task in reply.tasks]

        self._log("claim", QUEUE, None, TaskKind.CLAIM_TASKS, raw, finish)

    def _complete(self) -> None:
        held = task_id, token = self._tasks.pop(0)
        is_part = task_id not in self._promises.submitted  # of a workflow, most likely
        if is_part and self._flows.fails(task_id):
            self._fail(held)
            return
        result = self._sizes.padded(self._new_value(), LIMITS.max_payload_bytes)
        commit = self._flows.commit(task_id, int(result)) if is_part else None
        item = task_pb2.CompleteItem(
            task_id=task_id, fencing_token=token, result=result, commit=commit
        )
        raw = task_pb2.CompleteRequest(items=[item])
        self._promises.giving_up(("task", task_id), token)

        def finish(reply: Any) -> tuple[bool, Any]:
            if not isinstance(reply, ItemOutcomes) or reply.items[0].rejected is not None:
                if commit is not None:  # its token stays valid
                    self._tasks.append(held)
                return False, None
            self._promises.completed[task_id] = result
            return True, shown

        shown = result.decode().rstrip()
        self._log("complete", task_id, shown, TaskKind.COMPLETE_TASKS, raw, finish)

    def _fail(self, held: tuple[str, int]) -> None:
        """End a task of a workflow as dead."""
        item = task_pb2.FailItem(task_id=held[0], fencing_token=held[1], retryable=False)
        raw = task_pb2.FailRequest(items=[item])
        self._promises.giving_up(("task", held[0]), held[1])
        self._log("fail", held[0], None, TaskKind.FAIL_TASKS, raw, lambda reply: (True, None))

    def _workflow(self) -> None:
        """Start a workflow, or deal with one that runs."""
        kind, raw = self._flows.next_request(self._new_value())
        self._ordering.add_key(raw)
        self._parenting.name_parent(raw, self._tasks)

        def finish(reply: Any) -> tuple[bool, Any]:
            if isinstance(reply, WorkflowStarted) and not reply.existed:
                self._parenting.accepted(raw, [reply.revision])
            if not isinstance(reply, Rejected):
                self._flows.done(raw)
            return not isinstance(reply, Rejected), None

        self._log(kind.name.lower(), getattr(raw, "id", None), None, kind, raw, finish)

    def _large(self) -> None:
        kind, raw, accepted = self._uploading.next_step(self._new_value(), self._tasks)

        def finish(reply: Any) -> tuple[bool, Any]:
            accepted(reply)
            return True, None

        self._log(kind.name.lower(), None, None, kind, raw, finish)

    def _cancel_parent(self) -> None:
        raw, kind = self._parenting.next_cancellation(), TaskKind.CANCEL_TASK
        self._log(
            "cancel", raw.task_id, None, kind, raw, lambda r: (not isinstance(r, Rejected), 0)
        )

    def _heartbeat(self) -> None:
        asked_at = self._clock.now
        task_id, token = self._tasks[0]
        raw = task_pb2.HeartbeatRequest(
            items=[task_pb2.HeartbeatItem(task_id=task_id, fencing_token=token)]
        )
        if self._sizes.chance(0.5):
            checkpoint = self._sizes.padded(self._new_value(), LIMITS.max_payload_bytes)
            raw.items[0].checkpoint = checkpoint

        def finish(reply: Any) -> tuple[bool, Any]:
            if isinstance(reply, ItemOutcomes) and reply.items[0].rejected is None:
                self._promises.renewed(("task", task_id), token, asked_at, LEASE_MS)
                return True, None
            self._forget_task((task_id, token))
            return False, None

        self._log("heartbeat", task_id, token, TaskKind.HEARTBEAT_TASKS, raw, finish)

    def _journal(self) -> None:
        """Make a step or an effect in a task, or say how an effect has ended."""
        value = self._new_value()
        item = self._journals.next_item(self._tasks, value)
        if item is None:
            self._read_journal(self._tasks[0])
            return
        held = item.task_id, item.fencing_token
        raw = journal_pb2.WriteJournalRequest(items=[item])

        def finish(reply: Any) -> tuple[bool, Any]:
            if not isinstance(reply, JournalWritten):
                raise Violation(f"client {self.number} got the reply to another request: {reply}")
            (written,) = reply.items
            self._journals.written(item, written, value)
            if written.rejected is not None or self._journals.is_lost():
                self._forget_task(held)
            return written.rejected is None, None

        name = EntryState(item.state).name.lower()
        self._log(name, item.task_id, item.key, JournalKind.WRITE_JOURNAL, raw, finish)

    def _read_journal(self, held: tuple[str, int]) -> None:
        expected = self._journals.expected(held[0])

        def finish(found: Any) -> tuple[bool, Any]:
            if found is None:
                self._forget_task(held)
                return False, None
            self._journals.read(held, expected, found)
            return True, len(found)

        self._begin(
            *("journal", held[0], held[1], lambda s, d: s.read(journal_for(*held), d), finish),
            repeatable=True,
        )

    def _wait(self) -> None:
        """Wait in a task, which is gone then unless the wait ends at once."""
        held = task_id, token = self._tasks[0]
        raw = self._waiting.next_wait(task_id, token)
        self._forget_task(held)
        self._promises.giving_up(("task", task_id), token)

        def finish(reply: Any) -> tuple[bool, Any]:
            if isinstance(reply, Waited) and reply.number:
                self._tasks.append(held)
            return isinstance(reply, Waited), None

        self._log("wait", task_id, raw.key, WaitKind.WAIT_TASK, raw, finish)

    def _signal(self) -> None:
        tasks = list(self._promises.submitted)
        if not tasks:
            self._submit()
            return
        raw = self._waiting.next_signal(tasks, self._new_value())

        def finish(reply: Any) -> tuple[bool, Any]:
            if isinstance(reply, Signalled):
                self._waiting.accepted(raw)
            return isinstance(reply, Signalled), None

        self._log("signal", raw.task_id, raw.signal_id, WaitKind.SIGNAL_TASK, raw, finish)

    def _forget_task(self, held: tuple[str, int]) -> None:
        self._tasks = [task for task in self._tasks if task != held]

    def _acquire(self) -> None:
        asked_at, name = self._clock.now, self._rng.choice(LOCKS)
        raw = lock_pb2.AcquireLockRequest(name=name, holder=str(self.number))

        def finish(reply: Any) -> tuple[bool, Any]:
            if not isinstance(reply, LockReply) or not reply.acquired:
                return False, None
            token = reply.fencing_token
            self._locks[name] = token
            self._promises.granted(
                ("lock", name), self.number, token, asked_at, self._clock.now, SESSION_MS
            )
            return True, token

        self._log("acquire", name, None, LockKind.ACQUIRE_LOCK, raw, finish)

    def _release(self) -> None:
        name, token = self._locks.popitem()
        raw = lock_pb2.ReleaseLockRequest(name=name, fencing_token=token)
        self._promises.giving_up(("lock", name), token)
        self._log(
            "release",
            name,
            token,
            LockKind.RELEASE_LOCK,
            raw,
            lambda reply: (not isinstance(reply, Rejected), None),
        )

    def _reschedule(self) -> None:
        """Change a limit, or what this client offers as a worker."""
        kind, raw = self._scheduling.change()
        self._log(
            kind.name.lower(), None, None, kind, raw, lambda r: (not isinstance(r, Rejected), None)
        )

    def _bulk(self) -> None:
        """Write, read or delete many keys in one request."""
        count = self._sizes.count(20, LIMITS.max_txn_ops)
        first = self._sizes.chosen(BULK_KEYS)
        reads = self._sizes.chance(0.4)
        operations = []
        for number in range(count):
            key = b"bulk/%05d" % ((first + number) % BULK_KEYS if count <= BULK_KEYS else number)
            if reads:
                read = etcd_rpc_pb2.RangeRequest(key=b"bulk/", range_end=b"bulk0", limit=number)
                operations.append(etcd_rpc_pb2.RequestOp(request_range=read))
            else:
                put = etcd_rpc_pb2.PutRequest(key=key, value=b"%d" % number, prev_kv=True)
                operations.append(etcd_rpc_pb2.RequestOp(request_put=put))
        raw: Any = etcd_rpc_pb2.TxnRequest(success=operations)
        kind = KvKind.KV_TXN
        if self._sizes.chance(0.2):
            raw = etcd_rpc_pb2.DeleteRangeRequest(key=b"bulk/", range_end=b"bulk0", prev_kv=True)
            kind = KvKind.KV_DELETE
        self._log("bulk", None, count, kind, raw, lambda reply: (True, count))

    def _text(self, value: int) -> bytes:
        return self._sizes.padded(value, LIMITS.max_value_bytes)

    def _new_value(self) -> int:
        self._made += 1
        return self.number * 1_000_000 + self._made

    # The execution of operations

    def _log(
        self,
        f: str,
        key: str | None,
        value: Any,
        kind: Kind,
        message: Any,
        finish: Callable[[Any], tuple[bool, Any]],
    ) -> None:
        """Submit a command of this session. The client has every earlier reply, and usually
        acknowledges them."""
        self._sequence += 1
        raw = message.SerializeToString()
        acked_below = max(0, self._sequence - self._sizes.behind())
        item = self._signed(item_of(kind, raw, self._session, self._sequence, acked_below))
        owner = str(self.number)
        if kind is TaskKind.CLAIM_TASKS:
            wait_s = self._rng.choice(CLAIM_WAITS_S)
            self._begin(f, key, value, self._claiming(item, wait_s), finish)
            return
        hold_ms = HOLD_BACK_MS if kind is TaskKind.HEARTBEAT_TASKS else 0
        self._begin(
            f, key, value, lambda s, d: s.write(item, d, owner=owner, hold_ms=hold_ms), finish
        )

    def _claiming(self, item: EnvelopeItem, wait_s: float) -> Callable[[Service, Done], None]:
        return lambda service, done: service.claim(item, wait_s, done, owner=str(self.number))

    def _signed(self, item: EnvelopeItem) -> EnvelopeItem:
        return self._promises.credentials.signed(self.number, item)

    def _begin(
        self,
        f: str,
        key: str | None,
        value: Any,
        action: Callable[[Service, Done], None],
        finish: Callable[[Any], tuple[bool, Any]],
        *,
        repeatable: bool = False,
    ) -> None:
        self.busy = True
        call = _Call(f, key, value, action, finish, self._clock.now, repeatable)
        self._promises.record(self._clock.now, self._process, "invoke", f, key, value)
        self._attempt(call)

    def _attempt(self, call: _Call) -> None:
        call.attempt += 1
        number = call.attempt

        def answered(outcome: Outcome) -> None:
            if not call.over and call.attempt == number:
                self._answered(call, outcome)

        def timed_out() -> None:
            if not call.over and call.attempt == number:
                call.uncertain = True
                self._elsewhere(call, None)

        self._port.ask(self._target, call.action, answered)
        self._clock.after(ATTEMPT_S, timed_out)

    def _answered(self, call: _Call, outcome: Outcome) -> None:
        if outcome.kind == "ok":
            self._finish(call, outcome.reply)
            return
        call.uncertain = call.uncertain or outcome.kind == "unknown"
        self._elsewhere(call, outcome.reply)

    def _elsewhere(self, call: _Call, hint: str | None) -> None:
        """Try again at another node, or give up."""
        others = [node for node in self._plan.all_ids if node != self._target]
        self._target = hint or self._rng.choice(others)
        if self._clock.now - call.asked_at < PATIENCE_S:
            call.attempt += 1  # ignores a late answer to the previous attempt
            self._clock.after(self._rng.uniform(0.005, 0.08), lambda: self._attempt(call))
        else:
            self._end(call, "info" if call.uncertain and not call.repeatable else "fail", None)

    def _finish(self, call: _Call, reply: Any) -> None:
        if isinstance(reply, Rejected) and reply.reason in (
            Reason.SESSION_NOT_FOUND,
            Reason.SEQUENCE_FORGOTTEN,
        ):
            self._forget_session()
            self._end(call, "info" if call.uncertain else "fail", None)
            return
        if isinstance(reply, Rejected) and reply.reason is Reason.UNAUTHENTICATED:
            self._end(call, "info" if call.uncertain else "fail", None)
            return
        happened, value = (False, None) if isinstance(reply, Rejected) else call.finish(reply)
        if happened and not call.repeatable and call.f != "claim":  # an empty one is not logged
            self._promises.written_at = self._clock.now
        if call.key in KEYS and isinstance(value, int | list) and (happened or call.f == "read"):
            self._last_written[call.key] = value[1] if isinstance(value, list) else value
        # An empty claim was not logged, and an invalid request is rejected before it renews.
        if not isinstance(reply, Rejected) and (call.f != "claim" or value):
            self._renew(call)
        self._end(call, "ok" if happened else "fail", value)

    def _renew(self, call: _Call) -> None:
        """Extend the leases on locks, because every accepted command renews the session."""
        if not call.repeatable:
            for name, token in self._locks.items():
                self._promises.renewed(("lock", name), token, call.asked_at, SESSION_MS)

    def _forget_session(self) -> None:
        self._session = 0
        self._tasks.clear()
        self._locks.clear()

    def _end(self, call: _Call, kind: Any, value: Any) -> None:
        call.over = True
        self.busy = False
        now = self._clock.now
        shown = call.value if kind != "ok" or value is None else value
        if call.f == "read":
            shown = value
        self._promises.record(now, self._process, kind, call.f, call.key, shown)
        if kind == "info":
            self._process += 1_000
        rng, plan = self._rng, self._plan
        pause = rng.random() * plan.think_s if rng.random() < 0.98 else rng.uniform(1, 4)
        if self._promises.written_at <= plan.storm_s:  # the check of progress needs a caller
            pause = min(pause, max(plan.storm_s + WAKE_S - now, plan.think_s))
        self._clock.after(pause, self._next)
