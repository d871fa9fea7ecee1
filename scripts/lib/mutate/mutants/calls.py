"""Bugs on the way of a call: codec, node services, client."""

from __future__ import annotations

from typing import Final

from scripts.lib.mutate.mutant import Mutant, mutant

_PROPOSER: Final = "tests/unit/node/runtime/test_proposer.py"
_WAITING: Final = "tests/unit/node/runtime/test_watches.py"
_RETRY: Final = "tests/unit/client/test_retry.py"
_FORWARDING: Final = "tests/unit/node/rpc/test_forwarding.py"

MUTANTS: Final[tuple[Mutant, ...]] = (
    mutant(
        "retry-at-once-not-told-from-the-default",
        "coord/node/codec/tasks/commands.py",
        'm.retry_after_ms if m.HasField("retry_after_ms") else None',
        "m.retry_after_ms or None",
        "tests/unit/node/codec/test_commands.py",
    ),
    mutant(
        "unknown-outcome-shown-as-definite",
        "coord/node/runtime/errors.py",
        "ServiceReason.OUTCOME_UNKNOWN, message, definite=False",
        "ServiceReason.OUTCOME_UNKNOWN, message, definite=True",
        "tests/unit/node/rpc/test_status.py",
    ),
    mutant(
        "given-up-proposal-told-as-definite",
        "coord/node/runtime/proposer.py",
        'OutcomeUnknownError("the proposal was abandoned")',
        "BusyError(0)",
        _PROPOSER,
    ),
    mutant(
        "replies-in-the-wrong-order",
        "coord/node/runtime/proposer.py",
        "zip(requests, applied.replies, strict=True)",
        "zip(requests, applied.replies[::-1], strict=True)",
        _PROPOSER,
    ),
    mutant(
        "proposed-after-its-deadline",
        "coord/node/runtime/proposer.py",
        "if pending.expires_at <= now:",
        "if False:",
        _PROPOSER,
    ),
    mutant(
        "forwarded-write-repeated-after-lost-contact",
        "coord/node/rpc/forwarding.py",
        "    if method.writes:\n",
        "    if not method.writes:\n",
        _FORWARDING,
    ),
    mutant(
        "forwarded-failure-told-as-definite",
        "coord/node/rpc/forwarding.py",
        "definite=not method.writes",
        "definite=True",
        _FORWARDING,
    ),
    mutant(
        "cluster-time-passes-without-a-leader",
        "coord/node/runtime/cluster_clock.py",
        "if not self._running:\n            return self._last_stamp_ms - ",
        "if not self._base_ns:\n            return self._last_stamp_ms - ",
        "tests/unit/node/runtime/test_cluster_clock.py",
    ),
    mutant(
        "level-raised-beside-an-older-member",
        "coord/node/runtime/level_keeper.py",
        "        if missing:\n",
        "        if False:\n",
        "tests/integration/test_node_levels.py",
    ),
    mutant(
        "one-task-wakes-every-claim",
        "coord/node/runtime/claim_queue.py",
        "left = count - let_through.get((queue, kind), 0)",
        "left = count",
        _WAITING,
    ),
    mutant(
        "slots-filled-twice",
        "coord/node/rpc/streams/credit.py",
        "self._open_slots += self._claims.pop(sequence) - tasks",
        "self._open_slots += self._claims.pop(sequence)",
        "tests/unit/node/rpc/test_work_credit.py",
    ),
    mutant(
        "lost-task-not-told-to-its-worker",
        "coord/node/runtime/lease_watch.py",
        "(task.token == fencing_token and task.lease is not None)",
        "task.token == fencing_token",
        "tests/unit/node/runtime/test_lease_watch.py",
    ),
    mutant(
        "unprotected-write-repeated-by-the-client",
        "coord/client/transport/retry.py",
        "if not (self._repeatable and error.retryable):",
        "if not error.retryable:",
        _RETRY,
    ),
    mutant(
        "client-tells-an-unknown-outcome-as-definite",
        "coord/client/transport/retry.py",
        'message = f"no response {within}; last error: {self._last}"',
        'raise UnavailableError("no answer", "UNREACHABLE", None, True)',
        _RETRY,
    ),
    mutant(
        "client-acknowledges-what-is-under-way",
        "coord/client/session.py",
        "return next(iter(self._held), self._next_sequence)",
        "return self._next_sequence",
        "tests/unit/client/test_session.py",
    ),
    mutant(
        "sent-request-told-as-never-sent",
        "coord/client/transport/pending.py",
        "(unsent if number in self.queue else sent).copy()",
        "unsent.copy()",
        "tests/unit/client/test_pending.py",
    ),
    mutant(
        "request-sent-after-it-failed",
        "coord/client/transport/pending.py",
        "self.drop(number)  # now, because the writer may run before the caller does",
        "pass",
        "tests/unit/client/test_pending.py",
    ),
)
