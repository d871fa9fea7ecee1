"""The checker of the workload `scripts`, and the fence in its script."""

from __future__ import annotations

import subprocess
from pathlib import Path
from typing import Any

import pytest

from chaos.checkers import CHECKERS
from chaos.checkers.result import CheckBounds
from chaos.checkers.scripts import check_ledger
from chaos.handlers.scripts import Order
from chaos.workloads.scripts import read_ledger
from tests.support.chaos_histories import history

COVERED = "begin:1 cancel@t1 begin:2 step-timeout@t2 begin:3 attempt-timeout@t3 "


def ledger(text: str, **fields: object) -> list[dict[str, Any]]:
    """`begin:4` is a line of task t4 with token 4 on worker w4. `drain@w4` is an interruption."""
    entries: list[dict[str, Any]] = []
    for word in text.split():
        event, _, rest = word.replace("@", ":").partition(":")
        if "@" in word:
            entries.append({"event": event, "target": rest})
        else:
            script = {"pid": 9, "task": f"t{rest}", "token": int(rest), "worker": f"w{rest}"}
            entries.append({"event": event, "lock": "a", "way": "thread", **script, **fields})
    return entries


@pytest.mark.parametrize(
    ("text", "overlaps", "excused"),
    [
        ("begin:4 write:4 end:4 begin:5 end:5", 0, 0),
        ("begin:4 worker-kill@w4 write:4 begin:5", 0, 0),
        ("begin:4 begin:5 write:4", 1, 0),
        ("begin:4 begin:5 end:5 end:4", 1, 0),
        ("begin:4 begin:5 rejected:4", 1, 0),
        ("begin:5 end:5 begin:4", 1, 0),
        ("begin:4 freeze@w4 write:4 begin:5 rejected:4", 0, 1),
        ("begin:4 freeze@w4 healed@ begin:5 rejected:4", 0, 1),
        ("freeze@w4 begin:5 healed@ begin:4 rejected:4", 0, 1),
        ("begin:4 freeze@w5 healed@ begin:5 rejected:4", 1, 0),
        ("begin:4 begin:5 freeze@w4 rejected:4", 1, 0),
        ("freeze@w4 healed@ write:3 begin:4 begin:5 rejected:4", 1, 0),
        ("freeze@w4 healed@ begin:4 begin:5 rejected:4", 0, 1),
    ],
)
def test_only_a_frozen_holder_may_overlap(text: str, overlaps: int, excused: int) -> None:
    result = check_ledger(ledger(COVERED + text))
    facts = result.facts
    assert (facts["overlaps"], facts["overlaps_of_frozen_holders"]) == (overlaps, excused)
    assert (result.valid is False) == bool(overlaps)


@pytest.mark.parametrize(("lock", "valid"), [("a", False), ("b", True)])
def test_scripts_with_one_token_overlap_only_under_one_lock(lock: str, valid: bool) -> None:
    entries = ledger(COVERED) + ledger("begin:3", pid=10, lock=lock) + ledger("write:3")
    assert check_ledger(entries).valid is valid


def test_a_resumed_worker_may_start_its_script_after_a_retry_with_the_same_token() -> None:
    retry = ledger(COVERED + "freeze@old begin:4 healed@")
    facts = check_ledger(retry + ledger("begin:4", pid=10, worker="old") + ledger("end:4")).facts
    assert (facts["overlaps"], facts["overlaps_of_frozen_holders"]) == (0, 1)


@pytest.mark.parametrize(
    ("text", "gap"),
    [
        ("", "no cancel hit"),
        (COVERED.replace("cancel", "end:1 cancel"), "no cancel hit"),
        (COVERED + "begin:4 drain@w5 write:4", "no drain hit"),
        (COVERED + "worker-kill@w3", "no worker-kill hit"),  # the timeout has ended that script
        (COVERED + "begin:4 leader-kill@", "no leader-kill hit"),
        (COVERED + "begin:4 freeze@w4 end:4", "no stale token"),
    ],
)
def test_a_run_that_proved_nothing_has_no_verdict(text: str, gap: str) -> None:
    result = check_ledger(ledger(text))
    assert result.valid == "unknown"
    assert result.anomalies[0].startswith(gap)


@pytest.mark.parametrize(
    ("cancel", "text", "valid"),
    [
        ("ok", COVERED, True),
        ("info", COVERED, True),
        ("fail", COVERED, False),
        ("fail", "", False),
        ("ok", "", "unknown"),
        ("ok", COVERED + "write:1", False),
    ],
)
def test_the_verdict_covers_the_runs_and_the_ledger(cancel: Any, text: str, valid: object) -> None:
    result = {"task_id": "t2", "attempt": None}
    tasks = [
        {"task": "t1", "payload": "p1", "state": "CANCELLED", "attempt": 1, "result": None},
        {"task": "t2", "payload": "p2", "state": "COMPLETED", "attempt": 1, "result": result},
    ]
    events = history(
        (0, 1, "submit", None, "p1", "ok", tasks[0]),
        (0, 1, "submit", None, "p2", "ok", tasks[1]),
        (2, 3, "cancel", "t1", None, cancel, None),
        (4, 5, "list-tasks", None, None, "ok", tasks),
        (6, 7, "look-outside", None, None, "ok", ledger(text)),
    )
    assert CHECKERS["scripts"](events, CheckBounds()).valid == valid


def test_a_script_with_a_stale_token_writes_nothing_and_fails(tmp_path: Path) -> None:
    order = Order(0, str(tmp_path), "a", "thread", "", writes=1)
    codes = [subprocess.call([*order.command(f"t{token}"), token]) for token in ("10", "9")]
    assert codes == [0, 1]
    events = [entry["event"] for entry in read_ledger(tmp_path)]
    assert events == ["begin", "write", "end", "begin", "rejected"]
