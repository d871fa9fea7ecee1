"""A node responds with codes where the state of a release holds only sentences."""

import json
import tarfile
from pathlib import Path

import pytest

from coord.core.tasks.queries import task_info
from coord.core.tasks.records import serial_of
from coord.node.recovery.stopped import open_stopped

DATA = Path(__file__).parent / "data"
PARKED_FOR = ("CHANGED_CODE", "SKIPPED_DECISION", "UNKNOWN_OUTCOME")


@pytest.mark.slow
@pytest.mark.parametrize("release", ["0.6.0", "0.7.0", "0.8.0"])
def test_a_read_translates_sentences_and_changes_no_state(release: str, tmp_path: Path) -> None:
    with tarfile.open(DATA / f"{release}-cluster.tar.xz") as archive:
        archive.extractall(tmp_path, filter="data")
    facts = json.loads((tmp_path / "facts.json").read_text())
    with open_stopped(tmp_path / "n1" / "data") as node:
        state = node.machine.state
        for cause in PARKED_FOR:
            task = state.tasks[serial_of(facts[cause])]
            assert task.given_back is not None
            assert (task.given_back.cause, task_info(state, task, 0).return_cause) == ("", cause)
        shown = [task_info(state, task, 0) for task in state.tasks.values()]
        assert {bool(one.error_cause) for one in shown if one.last_error} == {True}
        assert node.machine.digest() == facts["digests"]["n1"]
