"""Finished runs and their steps as evaluation cases: an input with its outcome."""

from __future__ import annotations

import base64
import json
from collections import Counter
from collections.abc import Iterator, Sequence
from fnmatch import fnmatchcase
from typing import Any, Final

import pydantic_core

from coord.client.history.types import RunDetails
from coord.client.journal_types import (
    JournalEntry,
    JournalState,
    is_aside,
    is_discarded,
    summary_of,
)
from coord.client.runs.inputs import StepInputs, step_name
from coord.common.journal_keys import CANCELLED_HINT, FAILED_HINT, OBSERVED_HINT, note_in
from coord.common.pointers import TOO_LARGE_TO_SHOW

Case = dict[str, Any]

_TOO_LARGE: Final = "the history keeps no value above 1 MiB"
_NOT_RECORDED: Final = "the run recorded no inputs; use Agent(record_inputs=True)"


class Cases:
    """Makes a case of each run, or of each step whose name matches one of the `patterns`. `skipped`
    counts the incomplete ones by reason."""

    def __init__(self, patterns: Sequence[str]) -> None:
        self._patterns = patterns
        self.skipped: Counter[str] = Counter()

    def of(self, found: RunDetails) -> Iterator[Case]:
        run = found.run
        about = {"run": run.id, "type": run.type, "labels": dict(run.labels)}
        if self._patterns:
            yield from self._of_steps(found, about)
        elif (run.kind, run.state) == ("task", "cancelled") and not (run.attempt or found.attempts):
            self.skipped["the task was cancelled or superseded before it started"] += 1
        elif TOO_LARGE_TO_SHOW in (found.input, found.result):
            self.skipped[_TOO_LARGE] += 1
        else:
            is_done = run.state == "completed"
            yield {
                "name": run.id if run.kind == "task" else f"workflow/{run.id}",
                **_value("inputs", found.input),
                **(
                    _value("output", found.result) if is_done else {"error": run.error or run.state}
                ),
                **about,
                "duration_ms": run.duration_ms,
                "finished_unix_ms": run.finished_unix_ms,
            }

    def _of_steps(self, found: RunDetails, about: Case) -> Iterator[Case]:
        inputs = StepInputs(found.steps)
        chosen = [one for one in found.steps if self._is_chosen(one)]
        if not any(one.input for one in found.steps):
            self.skipped.update([_NOT_RECORDED] * len(chosen))
            return
        # The SDK's own entries have no input either, so only a wildcard passes over them silently.
        expected = {*self._patterns, *(step_name(one) for one in chosen if one.input)}
        place = found.run.id
        if found.run.state == "restarted":  # each turn numbers its entries from 1
            place += f"@{found.attempts[0].fencing_token}"
        for entry in chosen:
            given, name = inputs.of(entry.number), step_name(entry)
            if given is None:
                if name in expected and not _is_failure(entry):  # an effect's failure has none
                    self.skipped["the step recorded no input"] += 1
            elif given.problem:
                self.skipped[f"the input was not recorded ({given.problem})"] += 1
            elif entry.outcome == TOO_LARGE_TO_SHOW:
                self.skipped[_TOO_LARGE] += 1
            else:
                yield {
                    "name": f"{place}/{entry.number}",
                    "inputs": given.value,
                    **_outcome(entry),
                    **about,
                    "step": name,
                    "duration_ms": entry.duration_ms,
                    "finished_unix_ms": entry.written_unix_ms,
                }

    def _is_chosen(self, entry: JournalEntry) -> bool:
        is_call = entry.state <= JournalState.EFFECT_NOT_DONE and not is_discarded(entry)
        is_note = note_in(entry.hint) and not entry.hint.startswith(OBSERVED_HINT)
        if not is_call or is_aside(entry) or (is_note and not _is_failure(entry)):
            return False
        name = step_name(entry)
        return any(name == one or fnmatchcase(name, one) for one in self._patterns)


def evals_case(case: Case) -> Case:
    """Return a case in the form of pydantic-evals, which rejects unknown keys."""
    rest = dict(case)
    shown = {"name": rest.pop("name"), "inputs": rest.pop("inputs")}
    if "output" in rest:
        shown["expected_output"] = rest.pop("output")
    return shown | {"metadata": rest}


def _is_failure(entry: JournalEntry) -> bool:
    return entry.hint.startswith((FAILED_HINT, CANCELLED_HINT))


def _outcome(entry: JournalEntry) -> Case:
    if entry.state is JournalState.EFFECT_BEGUN:
        return {"error": "the effect's outcome is unknown"}
    if entry.state is JournalState.EFFECT_NOT_DONE:
        return {"error": "the effect did not happen"}
    if _is_failure(entry):
        try:
            return {"error": summary_of(json.loads(entry.outcome))}
        except ValueError, LookupError, TypeError, AttributeError:
            return {"error": note_in(entry.hint)}
    if entry.hint.startswith(OBSERVED_HINT) and entry.outcome.startswith(b'{"error":'):
        return _value("error", entry.outcome.partition(b":")[2][:-1])
    if entry.outcome[:1] == b"\0":  # the step has returned bytes
        return _binary("output", entry.outcome[1:])
    return _value("output", entry.outcome)


def _value(name: str, data: bytes) -> Case:
    try:
        value = pydantic_core.from_json(data or b"null")
        json.dumps(value, allow_nan=False)
    except ValueError:
        try:
            return {name: data.decode(), f"{name}_encoding": "text"}
        except UnicodeDecodeError:
            return _binary(name, data)
    return {name: value}


def _binary(name: str, data: bytes) -> Case:
    return {name: base64.b64encode(data).decode(), f"{name}_encoding": "base64"}
