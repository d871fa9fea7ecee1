"""The file of an exported run: one JSON document, which holds only data.

Readers ignore fields that they do not know, so the version changes only if that would be wrong."""

from __future__ import annotations

import base64
import hashlib
import json
import os
from typing import Annotated, Any, Final, Literal

import pydantic
from google.protobuf import json_format

from coord.client.journal_types import Handover, JournalEntry, JournalState
from coord.client.runs.recordings import Recording, RecordingError
from coord.client.types import ClaimedTask, Gang, SparedTask
from coord.common.textfiles import read_text
from coord.pb.workflow_pb2 import WorkflowPart

FORMAT: Final = "coord-run"
VERSION: Final = 1
MAX_FILE_BYTES: Final = 256 * 2**20
_AGAIN: Final = "Export the run again with `coord task export`"


def _read_data(value: object) -> bytes:
    match value:
        case bytes():
            return value
        case str():
            return value.encode()
        case {"base64": str(text)}:
            return base64.b64decode(text, validate=True)
    raise ValueError('must be text or {"base64": text}')


def _write_data(data: bytes) -> str | dict[str, str]:
    try:
        if b"\0" not in data:
            return data.decode()
    except UnicodeDecodeError:
        pass
    return {"base64": base64.b64encode(data).decode()}


_Data = Annotated[bytes, pydantic.PlainValidator(_read_data), pydantic.PlainSerializer(_write_data)]
_Count = Annotated[int, pydantic.Field(ge=0, lt=2**64, strict=True)]
_Text = Annotated[str, pydantic.Field(max_length=2**20)]


class _Entry(pydantic.BaseModel):
    number: _Count
    state: Literal[
        "step",
        "effect_begun",
        "effect_done",
        "effect_not_done",
        "signal",
        "signal_taken",
        "waited",
        "timed_out",
    ]
    key: _Text
    hint: _Text = ""
    outcome: _Data = b""
    input: _Data = b""
    duration_ms: _Count = 0
    detail: _Text = ""
    marks: _Text = ""
    signal: _Text = ""
    fencing_token: _Count
    attempt: _Count
    worker: _Text = ""
    written_unix_ms: _Count


class _Task(pydantic.BaseModel):
    task_id: _Text
    queue: _Text
    type: _Text
    payload: _Data
    payload_form: _Count = 0
    checkpoint: _Data = b""
    labels: dict[_Text, _Text] = {}
    baggage: _Text = ""
    priority: int = 0
    gang: Gang | None = None
    attempt: _Count
    max_attempts: _Count
    lost_leases: _Count = 0
    fencing_token: _Count
    feature_level: _Count
    cluster_time_ms: _Count = 0
    claimed_unix_ms: _Count = 0
    submitted_unix_ms: _Count = 0
    is_spared: bool = True  # the files of earlier releases lack it


class _Handover(pydantic.BaseModel):
    worker: _Text = ""
    attempt: _Count = 0
    reason: _Text = ""
    ended_unix_ms: _Count = 0
    wait_key: _Text = ""
    wait_deadline_ms: _Count = 0


class _Run(pydantic.BaseModel):
    task: _Task
    state: Literal[
        "ready", "scheduled", "claimed", "suspended", "completed", "dead", "cancelled", "restarted"
    ]
    result: _Data = b""
    error: _Text = ""
    lacks_baggage: bool = False
    workflow: dict[str, Any] | None = None
    handover: _Handover | None = None
    journal: list[_Entry]


def encode_recording(recording: Recording) -> bytes:
    """Return the content of a run's file. Raises RecordingError if it is too large."""
    claim, place = recording.claim, recording.claim.workflow
    fields = {
        **recording._asdict(),
        "task": {**claim._asdict(), "is_spared": claim.is_spared},
        "workflow": place and json_format.MessageToDict(place, preserving_proto_field_name=True),
        "handover": claim.handover and claim.handover._asdict(),
        "journal": [
            {**one._asdict(), "state": one.state.name.lower()} for one in recording.journal
        ],
    }
    run = _Run.model_validate(fields).model_dump(exclude_defaults=True)
    document = {"format": FORMAT, "version": VERSION, "sha256": _checksum(run), "run": run}
    data = json.dumps(document, indent=1).encode() + b"\n"
    if len(data) > MAX_FILE_BYTES:
        raise RecordingError(
            f"its file would exceed {MAX_FILE_BYTES >> 20} MiB: replay it by its ID instead"
        )
    return data


def load_recording(path: str | os.PathLike[str]) -> Recording:
    """Return the run in a file. Raises OSError or RecordingError."""
    return decode_recording(read_text(path, MAX_FILE_BYTES))


def decode_recording(text: str) -> Recording:
    """Return the run in the text of a file. Raises RecordingError."""
    try:
        return _recording(_Run.model_validate(_content(json.loads(text))))
    except RecordingError:
        raise
    except json.JSONDecodeError as error:
        why = f"it is not complete JSON (line {error.lineno}, column {error.colno})"
    except pydantic.ValidationError as error:
        first = error.errors()[0]
        why = f"{'.'.join(map(str, ('run', *first['loc'])))[:200]}: {first['msg']}"
    except RecursionError:
        why = "its values are nested too deeply"
    except (ValueError, json_format.Error) as error:
        why = str(error).partition("\n")[0][:200]
    raise RecordingError(f"the file is damaged: {why}. {_AGAIN}")


def _content(document: Any) -> object:
    if not isinstance(document, dict) or document.get("format") != FORMAT:
        raise RecordingError("it is not an exported run. Create one with `coord task export`")
    version, run = document.get("version"), document.get("run")
    if type(version) is not int or version < 1:
        raise ValueError("it has no valid version")
    if version > VERSION:
        raise RecordingError(
            f"the file has version {version}, but this release reads only version {VERSION}:"
            " upgrade coord"
        )
    if "sha256" in document and document["sha256"] != _checksum(run):
        raise RecordingError(
            f"the file does not match its checksum. {_AGAIN}, or delete the field sha256 if you"
            " edited it on purpose"
        )
    return run


def _checksum(run: object) -> str:
    """It covers the values, so that a formatter may change the layout."""
    return hashlib.sha256(json.dumps(run, sort_keys=True).encode()).hexdigest()


def _recording(run: _Run) -> Recording:
    fields = dict(run.task)
    claim = (SparedTask if fields.pop("is_spared") else ClaimedTask)(**fields, lease_ttl_ms=0)
    if run.workflow is not None:
        place = json_format.ParseDict(run.workflow, WorkflowPart(), ignore_unknown_fields=True)
        if any(one.left_out or one.count > max(1, len(one.results)) for one in place.inputs):
            raise ValueError("results of an upstream node are missing")
        claim = claim._replace(workflow=place)
    if run.handover is not None:
        left = Handover(**dict(run.handover), journal_length=0, journal=(), open_effects=())
        claim = claim._replace(handover=left)
    journal = []
    for number, one in enumerate(run.journal, 1):
        if one.number != number:
            raise ValueError(f"journal entry {number} is missing")
        fields = {**dict(one), "state": JournalState[one.state.upper()]}
        journal.append(
            JournalEntry(**fields, outcome_bytes=len(one.outcome), input_bytes=len(one.input))
        )
    found = Recording(claim, run.state, run.result, run.error, run.lacks_baggage, is_from_file=True)
    return found.with_journal(tuple(journal)) if journal else found
