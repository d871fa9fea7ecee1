"""The sentences that stored data holds stay as they are, and so does their meaning."""

from __future__ import annotations

import ast
from pathlib import Path

import pytest

from agentnode.replay.journal.stored_reasons import is_cancelled_by_parent
from coord.client import legacy_notes
from coord.common import released_messages as released
from coord.common.causes import REPORTED, ReturnCause
from coord.core.base import legacy_messages
from coord.core.tasks import causes
from coord.core.tasks.causes import Cause
from coord.core.workflows.queries.reasons import reason_text
from coord.core.workflows.state.records import Why

ROOT = Path(__file__).parents[3]
CHANGED = "the replay differs from the journal: "


def test_the_sentences_are_unchanged() -> None:
    texts = {name: one for name, one in vars(released).items() if name.isupper() and name[0] != "_"}
    assert {name: one for name, one in texts.items() if isinstance(one, str)} == {
        "CHANGED": CHANGED,
        "FOREIGN": "the journal cannot be read: ",
        "STAYS": "it continues on its release: ",
        "UNUSABLE": "its release cannot continue it: ",
        "RESTARTED": "the handler has restarted itself",
        "HAS_WAITED": "the handler has waited",
        "LOST_LOCK": "the run no longer holds lock",
        "HANDLER_RAISES": "the handler raises",
        "UNREADABLE": "the code cannot read a recorded outcome",
        "REPEATABLE": "The effect is repeatable and has not succeeded: --rerun runs it with the new"
        " arguments",
        "SKIPPED_DECISION": "--keep never skips a decision",
        "NOT_REPEATED": " was not repeated by the rerun, so its outcome",
        "ROLL_BACK": "Roll back the code, library or setting, or guard the change with ctx.patched",
        "SUPERSEDED": "its agent has continued without it",
        "UNDECLARED": "not declared by version ",
        "STILL_RUNNING": "still running: ",
        "ABANDONED": "its parent has cancelled the call",
        "DELETED": "deleted with its queue",
        "ITEM_DELETED": "its item was deleted with its queue",
    }


@pytest.mark.parametrize(
    ("cause", "shown", "stored"),
    [
        (Cause.ATTEMPT_TIMEOUT, "attempt timed out after 5 ms", "attempt time-out of 5 ms is over"),
        (Cause.NO_PROGRESS, "no progress for 5 ms", "no progress for 5 ms"),
        (Cause.TOTAL_TIMEOUT, "total timeout of 5 ms exceeded", "total time-out of 5 ms is over"),
    ],
)
def test_timeouts_keep_their_words(cause: Cause, shown: str, stored: str) -> None:
    assert (causes._SHOWN[cause].format(5), causes._STORED[cause].format(5)) == (shown, stored)
    assert legacy_messages.error_cause(shown) == legacy_messages.error_cause(stored) == cause.name
    assert legacy_messages.error_cause(shown.replace("5 ms", "two hours")) == REPORTED


WRITERS = {
    "agentnode/releases/runner.py": ["its release {} cannot start: "],
    "agentnode/replay/calls/locks.py": [released.NOT_REPEATED, ". --keep does not help"],
    "agentnode/replay/strict/effects.py": [
        ". --keep continues with that entry",
        ": --keep lets the new effect run",
        "{} has other data ({}) than in entry {}",
    ],
    "agentnode/replay/strict/reasons.py": [
        "--keep lets the new call run",
        "--keep does not help",
        "--keep does not guess",
    ],
    "coord/client/workflows/ending.py": ["workflow {} did not complete"],
    "coord/core/workflows/queries/reasons.py": ["task {} did not complete"],
    "coord/node/rpc/authentication.py": ["does not exist or is disabled"],
    "coord/node/rpc/gate.py": ["being restored"],
}


@pytest.mark.parametrize("path", WRITERS)
def test_a_phrase_that_is_written_elsewhere_is_unchanged(path: str) -> None:
    texts = []
    for node in ast.walk(ast.parse((ROOT / path).read_text(encoding="utf-8"))):
        parts = node.values if isinstance(node, ast.JoinedStr) else [node]
        texts.append("".join(str(p.value) if isinstance(p, ast.Constant) else "{}" for p in parts))
    assert not [one for one in WRITERS[path] if not any(one in text for text in texts)]


def test_a_cancelled_parent_keeps_its_words() -> None:
    error = causes._SHOWN[Cause.PARENT_CANCELLED].format(7)
    of_workflow = reason_text((Why.ASKED, error))
    for text, is_workflow in (error, False), (of_workflow, True):
        assert is_cancelled_by_parent(text, "t7", is_workflow=is_workflow)
        assert not is_cancelled_by_parent(f"{text} by Ann", "t7", is_workflow=is_workflow)


def test_only_a_reason_that_would_be_misread_is_quoted() -> None:
    assert legacy_messages.error_cause(released.as_free_text(released.SUPERSEDED)) == REPORTED
    for reason in released.ABANDONED, "its parent t7 was cancelled by Ann", "":
        assert released.as_free_text(reason) == reason


@pytest.mark.parametrize(
    ("reason", "cause"),
    [
        ("worker is leaving", "OTHER"),
        ("the run no longer holds lock 'a'", "OTHER"),
        ("the journal cannot be read: x", "FOREIGN_JOURNAL"),
        ("it continues on its release: x. --keep does not help", "STAYS_ON_RELEASE"),
        ("its release cannot continue it: x", "RELEASE_UNUSABLE"),
        ("its release 0123456789abcdef cannot start: x", "RELEASE_CANNOT_START"),
        (CHANGED + "x", "CHANGED_CODE"),
        (CHANGED + "the run no longer holds lock 'a'. --keep does not help", "LOST_LOCK"),
        (CHANGED + "the handler raises KeyError", "HANDLER_RAISES"),
        (CHANGED + "the code cannot read a recorded outcome: x", "UNREADABLE_OUTCOME"),
        (CHANGED + "x. --keep never skips a decision", "SKIPPED_DECISION"),
        (CHANGED + "x. --keep does not guess among several calls", "UNMATCHED_RECORD"),
        (CHANGED + "x. --keep continues with that entry", "CHANGED_EFFECT"),
        (CHANGED + "x. --keep lets the new call run", "NEW_CALL"),
        (CHANGED + "x has happened: --keep lets the new effect run", "UNKNOWN_OUTCOME"),
        (CHANGED + "x was not repeated by the rerun, so its outcome is old", "STALE_OUTCOME"),
        (CHANGED + "3 steps ran out of space, and x", "DISK_FULL"),
    ],
)
def test_a_reason_without_a_code_is_recognized(reason: str, cause: str) -> None:
    assert legacy_messages.return_cause(reason) == cause
    if reason.startswith(CHANGED):
        assert legacy_notes.cause_in(reason.removeprefix(CHANGED)) == cause


def test_the_manual_lists_every_cause() -> None:
    page = (ROOT / "docs/reference/causes.md").read_text(encoding="utf-8")
    missing = {one.name for one in (*ReturnCause, *Cause) if f"`{one.name}`" not in page}
    assert missing == {"RESTARTED", "EARLIER_ERROR"}  # no task shows these
