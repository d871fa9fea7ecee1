"""Messages can be reworded for readers, but the texts in the replicated state never change."""

from __future__ import annotations

import pytest

from coord.core.base.bounds import invalid, out_of_range
from coord.core.base.refusal import Reason, Rejected, refuse, share_exceeded, stale_token
from coord.core.base.sentences import duration_text, stored_text
from coord.core.domains import REGISTRY, text_of
from coord.core.legacy import before_level_2
from coord.core.tasks.errors import being_redriven, queue_not_found, task_not_found


def refusal(reason: Reason, **values: str) -> Rejected:
    return refuse(reason, *sorted(values.items()))


SHARE = (
    "; at most 10 are allowed in the cluster, and nobody may have more than nine times as many as"
    " are still free"
)
STORED = [
    (
        share_exceeded("queue", 9, "tasks", 10),
        f"the queue has 9 tasks (finished ones included){SHARE}",
    ),
    (share_exceeded("session", 9, "locks", 10), f"the session has 9 locks{SHARE}"),
    (share_exceeded("name", 9, "sessions", 10, "w"), f"clients named 'w' has 9 sessions{SHARE}"),
    (stale_token(("lock", "l"), 3, 0), "lock 'l': token 3 is stale, the current one is none"),
    (stale_token(("task_id", "t1"), 3, 4), "task t1: token 3 is stale, the current one is 4"),
    (task_not_found("t1"), "task 't1' is not known: it never existed, or its retention is over"),
    (
        refusal(Reason.TASK_NOT_FOUND, task_id="t1", queue="q", forgotten="early"),
        "task t1 completed, and the policy of queue 'q' had it forgotten early; its idempotency"
        " key is still known",
    ),
    (refusal(Reason.LOCK_NOT_HELD, name="l"), "lock 'l' is held by nobody"),
    (refusal(Reason.TASK_FINISHED, task_id="t1", state="DEAD"), "task t1 is DEAD already"),
    (
        refusal(Reason.TASK_NOT_FINISHED, task_id="t1", state="READY"),
        "task t1 is READY; only a dead or cancelled one is retried",
    ),
    (queue_not_found("q"), "queue 'q' is not known: its first submit makes it"),
    (
        refusal(Reason.QUEUE_NOT_EMPTY, queue="q", unfinished="2"),
        "queue 'q' has 2 unfinished tasks: let them end, or delete it with force, which cancels"
        " them",
    ),
    (
        refusal(Reason.QUEUE_BEING_DELETED, queue="q"),
        "queue 'q' is being deleted: repeat the delete until it is done",
    ),
    (being_redriven("q"), "queue 'q' is still being redriven: ask again when that is done"),
    (
        refusal(Reason.QUOTA_EXCEEDED, queue="q", used="2", limit="2", quota="tasks"),
        "queue 'q' has 2 of 2 tasks that its quota allows; nothing was submitted: let its tasks be"
        " worked off, or raise the quota",
    ),
    (
        refusal(Reason.IDEMPOTENCY_CONFLICT, task_id="t1", field="a.idempotency_key", key="k"),
        "a: idempotency key 'k' is that of task t1, which has other content; nothing was submitted",
    ),
]


@pytest.mark.parametrize(("rejected", "stored"), STORED)
def test_level_1_keeps_the_released_text_of_a_reworded_refusal(
    rejected: Rejected, stored: str
) -> None:
    kept = before_level_2(rejected, REGISTRY.wording)
    assert isinstance(kept, Rejected)
    assert kept.message == stored
    assert text_of(rejected).lower() != stored.lower()


def test_a_range_is_reworded_only_for_readers() -> None:
    rejected = out_of_range("slots", 0, 1, 9)
    assert rejected.message == "slots is 0; allowed is 1 to 9"
    assert text_of(rejected) == "slots is 0; allowed values are 1 to 9"


def test_a_name_that_looks_like_a_range_is_not_reworded() -> None:
    message = "duplicate node name 'a; allowed is 1 to 9'"
    assert text_of(invalid("name", message)) == message


@pytest.mark.parametrize(
    ("ms", "text"),
    [
        *((0, "0 ms"), (999, "999 ms"), (1_000, "1 s"), (2_460, "2.5 s"), (9_990, "10 s")),
        *((49_796, "50 s"), (90_000, "90 s"), (120_000, "2 min"), (3_600_000, "60 min")),
        *((7_200_000, "2 h"), (86_400_000, "24 h"), (259_200_000, "3 days")),
    ],
)
def test_durations_are_rounded(ms: int, text: str) -> None:
    assert duration_text(ms) == text


def test_a_released_bounds_message_is_reworded_only_for_readers() -> None:
    stored = "signal_id must not be empty: it tells a repeat from a new one"
    shown = "signal_id must not be empty: it is used to deduplicate signals"
    assert text_of(invalid("signal_id", stored)) == shown
    quoted = f"unknown node {stored!a}"
    assert text_of(invalid("name", quoted)) == quoted


def test_stored_names_have_their_letters_from_level_15_on() -> None:
    name = "Zoë 潮 😀 \\xeb \n\x85\xa0\u200b\u202e\u2066\ud800"
    assert stored_text(14, ascii(name)) == ascii(name)
    assert stored_text(15, ascii(name)) == repr(name)
    assert text_of(invalid("name", f"{name!a} is taken")) == f"{name!r} is taken"


def test_names_are_escaped_in_the_refusals_of_level_1() -> None:
    for rejected in (queue_not_found("ë"), being_redriven("ë"), stale_token(("lock", "ë"), 3, 0)):
        assert "'ë'" in text_of(rejected)
        assert "'\\xeb'" in before_level_2(rejected, REGISTRY.wording).message
