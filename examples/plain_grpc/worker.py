"""A worker that needs only grpcio and the stubs generated from proto/: see docs/guides/grpc.md.

    COORD_ENDPOINTS=127.0.0.1:7400,127.0.0.1:7401,127.0.0.1:7402 PYTHONPATH=stubs python worker.py

It runs one task at a time, and follows docs/reference/worker-contract.md."""

# mypy: disable-error-code="import-not-found, import-untyped"
from __future__ import annotations

import json
import os
import signal
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import Any

import grpc

from coord.v1 import (
    errors_pb2,
    fence_pb2,
    journal_pb2,
    lock_pb2,
    scheduling_pb2,
    session_pb2,
    task_pb2,
    wait_pb2,
)
from coord.v1.fence_pb2_grpc import FencesStub
from coord.v1.journal_pb2_grpc import JournalStub
from coord.v1.lock_pb2_grpc import LocksStub
from coord.v1.scheduling_pb2_grpc import SchedulingStub
from coord.v1.session_pb2_grpc import SessionsStub
from coord.v1.task_pb2_grpc import TasksStub
from coord.v1.wait_pb2_grpc import WaitsStub

DIALECT = "example"  # only workers with this name continue the runs that this one begins
LOST_LOCK = "the replay differs from the journal: the run no longer holds lock"
CALL_TIMEOUT_S = 3
POLL_MS = 2_000
MIN_SESSION_MS = 30_000
RETRIED = {
    grpc.StatusCode.UNAVAILABLE,
    grpc.StatusCode.DEADLINE_EXCEEDED,
    grpc.StatusCode.CANCELLED,
}
RETRIED_REASONS = {"BUSY", "DISK_FULL", "LOG_TOO_LARGE"}
BROKEN = {grpc.StatusCode.INTERNAL, grpc.StatusCode.UNKNOWN}  # without a reason: the connection


class ClusterError(Exception):
    """The cluster has rejected a request. `reason` is one of those in errors.proto."""

    def __init__(self, reason: str, message: str) -> None:
        super().__init__(f"{reason}: {message}")
        self.reason = reason


class PermanentError(Exception):
    """A handler raises this if another attempt cannot help."""


class Stopped(BaseException):
    """Unwinds a handler whose task is suspended or parked."""


def reason_of(error: grpc.RpcError) -> str:
    """Return the reason of a failed call, or "" if no node has answered it."""
    trailers: Any = error.trailing_metadata() or ()
    status = errors_pb2.ErrorStatus.FromString(dict(trailers).get("grpc-status-details-bin", b""))
    for detail in status.details:
        if detail.type_url.endswith("/google.rpc.ErrorInfo"):
            return str(errors_pb2.ErrorInfo.FromString(detail.value).reason)
    return ""


def only_result(response: Any) -> Any:
    """Return the result of a batch of one. An item can fail although its call succeeds."""
    (result,) = response.results
    if result.HasField("error"):
        raise ClusterError(result.error.reason, result.error.message)
    return result


class Cluster:
    """The nodes. Any of them accepts any call."""

    def __init__(self, endpoints: Sequence[str]) -> None:
        options = [
            ("grpc.max_receive_message_length", 64 * 1024 * 1024),
            ("grpc.max_reconnect_backoff_ms", 1_000),
        ]
        self._channels = [grpc.insecure_channel(one, options) for one in endpoints]
        self._current = 0

    def call(self, stub: Any, method: str, request: Any) -> Any:
        """Send the same request to one node after another, until the cluster answers."""
        timeout_s = CALL_TIMEOUT_S + getattr(request, "wait_ms", 0) / 1000
        while True:
            index = self._current
            try:
                return getattr(stub(self._channels[index]), method)(request, timeout=timeout_s)
            except grpc.RpcError as error:
                reason = reason_of(error)
                is_temporary = reason in RETRIED_REASONS if reason else error.code() in BROKEN
                if error.code() not in RETRIED and not is_temporary:
                    raise ClusterError(reason, error.details() or "") from None
            self._current = (index + 1) % len(self._channels)
            time.sleep(0.1)


class Session:
    """A session, whose requests take effect once however often they are sent."""

    def __init__(self, cluster: Cluster, queue: str, ttl_ms: int) -> None:
        request = session_pb2.OpenSessionRequest(
            ttl_ms=ttl_ms, nonce=os.urandom(16), kind="worker", queues=[queue], slots=1
        )
        self.id = cluster.call(SessionsStub, "Open", request).session_id
        self.cluster = cluster
        self._sequence = 0

    def write(self, stub: Any, method: str, request: Any) -> Any:
        """Send a request under the next sequence. Only one thread may do this."""
        self._sequence += 1
        request.header.session_id = self.id
        request.header.sequence = request.header.acked_below = self._sequence
        return self.cluster.call(stub, method, request)


class Run:
    """One attempt at a task. `task` is its ClaimedTask, and `lost` is set if the lease is lost."""

    def __init__(self, session: Session, task: Any) -> None:
        self.task = task
        self.lost = threading.Event()
        self._session = session
        self._lease = {"task_id": task.task_id, "fencing_token": task.fencing_token}
        self._steps: dict[str, bytes] = {}
        self._recorded: set[str] = set()  # the keys in the journal
        self._missing_lock = ""  # set inside a block whose lock was lost or released
        self._counts: Counter[str] = Counter()

    def execute(self, handler: Handler) -> None:
        """Run the handler, and report its result or its failure."""
        try:
            with self._renewing():
                self._load_steps()
                result = json.dumps(handler(self, json.loads(self.task.payload or b"null")))
                item = {**self._lease, "result": result.encode()}
                request = task_pb2.CompleteRequest(items=[item])
                only_result(self._session.write(TasksStub, "Complete", request))
        except Stopped:
            pass
        except Exception as error:
            text = f"{type(error).__name__}: {error}"[:2_000]
            print(self.task.task_id, text, flush=True)
            item = {
                **self._lease,
                "error": text,
                "retryable": not isinstance(error, PermanentError),
            }
            failed = self._session.write(TasksStub, "Fail", task_pb2.FailRequest(items=[item]))
            if failed.results[0].HasField("error"):
                # The lease is lost. A release confirms that the handler has stopped.
                confirmation = task_pb2.ReleaseRequest(items=[self._lease])
                self._session.write(TasksStub, "Release", confirmation)

    def step(self, name: str, function: Callable[[], Any]) -> Any:
        """Return the recorded outcome of a step, or else run it and record its outcome."""
        key = self._key(name)
        if key not in self._steps:
            self._check_locks(key)
            if self.lost.is_set():
                raise ClusterError("STALE_FENCING_TOKEN", "the lease is lost")
            outcome = json.dumps(function()).encode()
            request = self._entry(journal_pb2.JOURNAL_STATE_STEP, key, outcome)
            only_result(self._session.write(JournalStub, "Write", request))
            self._steps[key] = outcome
        return json.loads(self._steps[key])

    def once(self, name: str, function: Callable[[], Any]) -> Any:
        """Run a side effect at most once, and return its outcome."""
        key = self._key(name)
        self._check_locks(key)
        request = self._entry(journal_pb2.JOURNAL_STATE_EFFECT_BEGUN, key)
        result = only_result(self._session.write(JournalStub, "Write", request))
        if result.HasField("known"):
            if result.known.state != journal_pb2.JOURNAL_STATE_EFFECT_DONE:
                raise PermanentError(f"the outcome of effect {key!r} is unknown")
            return json.loads(result.known.outcome)
        outcome = json.dumps(function()).encode()
        # This needs no session, so the outcome is recorded even if the session has ended.
        request = self._entry(journal_pb2.JOURNAL_STATE_EFFECT_DONE, key, outcome)
        only_result(self._session.cluster.call(JournalStub, "Write", request))
        return json.loads(outcome)

    @contextmanager
    def lock(self, name: str) -> Iterator[dict[str, Any]]:
        """Hold a lock that belongs to the task, and yield the fence that proves it. After an
        exception the task keeps it, for its next attempt or until it ends."""
        key = self._key(f"lock {name}")
        self._check_locks(key)
        request = lock_pb2.EnterLockRequest(call={**self._lease, "key": key}, name=name)
        entry = self._session.write(LocksStub, "Enter", request).recorded
        answer = json.loads(entry.outcome) or self._wait(entry.signal)
        if "refused" in answer:
            raise PermanentError(answer["message"])
        block = json.loads(entry.detail)["block"]
        renewed = {one.block: one.fencing_token for one in self.task.handover.locks}
        outer = self._missing_lock
        if block not in renewed and entry.fencing_token != self.task.fencing_token:
            self._missing_lock = name
        try:
            token = max(answer["fencing_token"], renewed.get(block, 0))
            yield {"name": name, "fencing_token": token}
        finally:
            self._missing_lock = outer
        call = {**self._lease, "key": f"unlock {name}\x1funlocked;{block}"}
        self._session.write(LocksStub, "Exit", lock_pb2.ExitLockRequest(call=call, block=block))

    def put(self, key: str, value: str, fence: dict[str, Any]) -> None:
        """Write a key, provided that this worker still holds both the task and the lock."""
        put = {"request_put": {"key": key.encode(), "value": value.encode()}}
        request = fence_pb2.FencedTxnRequest(fences=[self._lease, fence], txn={"success": [put]})
        self._session.write(FencesStub, "Txn", request)

    def _wait(self, name: str) -> Any:
        """Return the value of a signal, or suspend the task until it arrives."""
        request = wait_pb2.SuspendRequest(**self._lease, key=name, signals=[name])
        response = self._session.write(WaitsStub, "Suspend", request)
        if not response.HasField("ended"):
            raise Stopped
        return json.loads(response.ended.outcome)

    def _check_locks(self, key: str) -> None:
        """Park the run instead of making a new call that depends on outdated reads."""
        if self._missing_lock and key not in self._recorded:
            reason = f"{LOST_LOCK} {self._missing_lock!r}. Cancel the task, and submit it again"
            item = {**self._lease, "reason": reason, "rejected_by": DIALECT}
            self._session.write(TasksStub, "Release", task_pb2.ReleaseRequest(items=[item]))
            raise Stopped

    def _key(self, name: str) -> str:
        self._counts[name] += 1
        return name if self._counts[name] == 1 else f"{name}#{self._counts[name]}"

    def _entry(self, state: int, key: str, outcome: bytes = b"") -> Any:
        item = {**self._lease, "state": state, "key": key, "outcome": outcome}
        return journal_pb2.WriteJournalRequest(items=[item])

    def _load_steps(self) -> None:
        request = journal_pb2.ReadJournalRequest(**self._lease)
        more = self.task.handover.journal_length > 0
        while more:
            page = self._session.cluster.call(JournalStub, "Read", request)
            for entry in page.entries:
                request.after_number = entry.number
                self._recorded.add(entry.key)
                if entry.state == journal_pb2.JOURNAL_STATE_STEP:
                    self._steps[entry.key] = entry.outcome
            more = page.more

    @contextmanager
    def _renewing(self) -> Iterator[None]:
        """Renew the lease, and with it the session, while the block runs. Once the lease is lost,
        the heartbeats keep the run's locks from passing on."""
        done = threading.Event()

        def renew() -> None:
            header = {"session_id": self._session.id}  # a repeat is harmless, so it has no sequence
            request = task_pb2.HeartbeatRequest(header=header, items=[self._lease])
            while not done.wait(self.task.lease_ttl_ms / 3 / 1000):
                try:
                    only_result(self._session.cluster.call(TasksStub, "Heartbeat", request))
                except ClusterError:
                    self.lost.set()

        threading.Thread(target=renew, daemon=True).start()
        try:
            yield
        finally:
            done.set()


Handler = Callable[[Run, Any], Any]


def serve(
    endpoints: Sequence[str], queue: str, handlers: Mapping[str, Handler], lease_ms: int = 15_000
) -> None:
    """Run tasks until SIGTERM or SIGINT. The task that is running then is finished first."""
    cluster, stopping = Cluster(endpoints), threading.Event()
    for number in signal.SIGTERM, signal.SIGINT:
        signal.signal(number, lambda *_: stopping.set())
    while not stopping.is_set():
        session = Session(cluster, queue, max(lease_ms, MIN_SESSION_MS))
        try:
            offer = scheduling_pb2.SetWorkerRequest(types=list(handlers))
            session.write(SchedulingStub, "SetWorker", offer)
            while not stopping.is_set():
                claim = task_pb2.ClaimRequest(
                    queues=[queue],
                    lease_ttl_ms=lease_ms,
                    wait_ms=POLL_MS,
                    worker=f"example-{os.getpid()}",
                    journal_dialect=DIALECT,
                )
                if tasks := session.write(TasksStub, "Claim", claim).tasks:
                    Run(session, tasks[0]).execute(handlers[tasks[0].type])
                else:  # an empty claim does not renew the session
                    alive = session_pb2.KeepAliveRequest(session_id=session.id)
                    cluster.call(SessionsStub, "KeepAlive", alive)
            cluster.call(
                SessionsStub, "Close", session_pb2.CloseSessionRequest(session_id=session.id)
            )
        except ClusterError as error:
            if error.reason != "SESSION_NOT_FOUND":  # otherwise continue in a new session
                raise


def publish(run: Run, text: str) -> dict[str, int]:
    """Count the words of a text, publish the count under a lock, and announce it once."""
    words = run.step("count", lambda: len(text.split()))
    with run.lock("report") as fence:
        run.step("publish", lambda: run.put("report/words", str(words), fence))
    run.once("announce", lambda: print(f"published {words} words", flush=True))
    return {"words": words}


if __name__ == "__main__":
    serve(os.environ["COORD_ENDPOINTS"].split(","), "reports", {"publish": publish})
