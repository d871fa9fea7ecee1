"""The messages between a worker and a handler process, as JSON."""

from __future__ import annotations

import base64
from dataclasses import asdict
from typing import Any

from google.protobuf.message import Message

from agentnode.base.outcome import Done, Failed, Outcome, Restarted, Stopped, Suspended, Unhandled
from agentnode.base.ports import (
    ClaimedTask,
    CoordError,
    DefiniteError,
    Gang,
    Handover,
    IndefiniteError,
    JournalEntry,
    JournalResult,
    JournalState,
    JournalWrite,
)
from agentnode.base.prerequisites import Prerequisites
from agentnode.handler.workflow_input import Page
from coord.client import LimitBudget, Rate
from coord.client.journal_types import LostKeyHandover
from coord.client.types import SparedTask
from coord.pb.workflow_pb2 import Commit, WorkflowDefinition, WorkflowPart

_BYTES = ("payload", "checkpoint")
_ENTRIES = ("journal", "open_effects")


def bytes_to_json(data: bytes | None) -> str | None:
    return None if data is None else base64.b64encode(data).decode()


def bytes_from_json(text: str | None) -> bytes | None:
    return None if text is None else base64.b64decode(text)


def message_to_json(message: Message | None) -> str | None:
    return None if message is None else bytes_to_json(message.SerializeToString())


def results_to_json(page: Page) -> list[Any]:
    return [bytes_to_json(data) for data in page]


def results_from_json(page: list[Any]) -> Page:
    return [bytes_from_json(data) for data in page]


def claim_to_json(claim: ClaimedTask) -> dict[str, Any]:
    fields = {**claim._asdict(), "is_spared": claim.is_spared}
    fields["labels"] = dict(claim.labels)
    fields["resources"] = dict(claim.resources)
    fields["gang"] = None if claim.gang is None else asdict(claim.gang)
    for name in _BYTES:
        fields[name] = bytes_to_json(fields[name])
    if claim.handover is not None:
        fields["handover"] = _handover_to_json(claim.handover)
    fields["workflow"] = message_to_json(claim.workflow)
    return fields


def claim_from_json(fields: dict[str, Any]) -> ClaimedTask:
    known = {name: bytes_from_json(fields[name]) for name in _BYTES}
    gang, left = fields["gang"], fields["handover"]
    place = bytes_from_json(fields["workflow"])
    joined = {
        "gang": gang and Gang(**gang),
        "handover": left and _handover_from_json(left),
        "workflow": None if place is None else WorkflowPart.FromString(place),
    }
    fields = {**fields, **known, **joined}
    return (SparedTask if fields.pop("is_spared") else ClaimedTask)(**fields)


def entry_to_json(entry: JournalEntry | None) -> dict[str, Any] | None:
    if entry is None:
        return None
    return {
        **entry._asdict(),
        "outcome": bytes_to_json(entry.outcome),
        "input": bytes_to_json(entry.input),
    }


def entry_from_json(fields: dict[str, Any] | None) -> JournalEntry | None:
    return None if fields is None else _entry(fields)


def entries_from_json(entries: list[dict[str, Any]]) -> list[JournalEntry]:
    return [_entry(fields) for fields in entries]


def write_to_json(item: JournalWrite) -> dict[str, Any]:
    return {
        **item._asdict(),
        "outcome": bytes_to_json(item.outcome),
        "input": bytes_to_json(item.input),
    }


def write_from_json(fields: dict[str, Any]) -> JournalWrite:
    state, outcome = JournalState(fields["state"]), bytes_from_json(fields["outcome"]) or b""
    given = bytes_from_json(fields["input"]) or b""
    return JournalWrite(**{**fields, "state": state, "outcome": outcome, "input": given})


def written_to_json(result: JournalResult) -> list[Any]:
    return [entry_to_json(result.known), result.error and error_to_json(result.error)]


def written_from_json(fields: list[Any]) -> JournalResult:
    return JournalResult(entry_from_json(fields[0]), fields[1] and error_from_json(fields[1]))


def _entry(fields: dict[str, Any]) -> JournalEntry:
    state, outcome = JournalState(fields["state"]), bytes_from_json(fields["outcome"]) or b""
    given = bytes_from_json(fields["input"]) or b""
    return JournalEntry(**{**fields, "state": state, "outcome": outcome, "input": given})


def _handover_to_json(left: Handover) -> dict[str, Any]:
    lists = {name: [entry_to_json(one) for one in getattr(left, name)] for name in _ENTRIES}
    lost = {"key_lost_at": left.key_lost_at} if isinstance(left, LostKeyHandover) else {}
    return {**left._asdict(), **lists, **lost}


def _handover_from_json(fields: dict[str, Any]) -> Handover:
    lists = {name: tuple(entries_from_json(fields[name])) for name in _ENTRIES}
    fields = {**fields, **lists}
    key_lost_at, left = fields.pop("key_lost_at", 0), Handover(**fields)
    return LostKeyHandover.of(left, key_lost_at) if key_lost_at else left


def outcome_to_json(outcome: Outcome) -> dict[str, Any]:
    match outcome:
        case Done(result, commit, prerequisites):
            return {
                "done": bytes_to_json(result),
                "commit": message_to_json(commit),
                "prerequisites": _prerequisites_to_json(prerequisites),
            }
        case Failed(error, retryable, retry_after_ms, fault, overloaded, unused):
            return {"failed": [error, retryable, retry_after_ms, fault, overloaded, list(unused)]}
        case Unhandled(reason, rejected_by, cause, delay_ms):
            return {"unhandled": [reason, rejected_by, cause, delay_ms]}
        case Suspended(waits_for):
            return {"suspended": waits_for}
        case Restarted(state, form, labels, tenant):
            return {"restarted": bytes_to_json(state), "form": form, "keys": [labels, tenant]}
        case Stopped():
            return {}


def outcome_from_json(fields: dict[str, Any]) -> Outcome:
    if "done" in fields:
        commit = bytes_from_json(fields["commit"])
        known = None if commit is None else Commit.FromString(commit)
        prerequisites = _prerequisites_from_json(fields["prerequisites"])
        return Done(bytes_from_json(fields["done"]) or b"", known, prerequisites)
    if "failed" in fields:
        error, retryable, retry_after_ms, fault, overloaded, unused = fields["failed"]
        return Failed(error, retryable, retry_after_ms, fault, overloaded, tuple(unused))
    if "restarted" in fields:
        return Restarted(
            bytes_from_json(fields["restarted"]) or b"", fields["form"], *fields["keys"]
        )
    if "suspended" in fields:
        return Suspended(fields["suspended"])
    return Unhandled(*fields["unhandled"]) if "unhandled" in fields else Stopped()


def _prerequisites_to_json(needed: Prerequisites) -> dict[str, Any]:
    return {
        "definitions": [message_to_json(one) for one in needed.definitions],
        "rates": {name: asdict(rate) for name, rate in needed.rates.items()},
        "budgets": {name: asdict(budget) for name, budget in needed.budgets.items()},
    }


def _prerequisites_from_json(fields: dict[str, Any]) -> Prerequisites:
    definitions = [bytes_from_json(one) or b"" for one in fields["definitions"]]
    return Prerequisites(
        tuple([WorkflowDefinition.FromString(one) for one in definitions]),
        {name: Rate(**rate) for name, rate in fields["rates"].items()},
        {name: LimitBudget(**budget) for name, budget in fields["budgets"].items()},
    )


def error_to_json(error: CoordError) -> dict[str, Any]:
    return {
        "message": error.message,
        "reason": error.reason,
        "metadata": error.metadata,
        "retryable": error.retryable,
        "definite": error.definite,
    }


def error_from_json(fields: dict[str, Any]) -> CoordError:
    kind = DefiniteError if fields["definite"] else IndefiniteError
    return kind(
        fields["message"], fields["reason"], fields["metadata"], retryable=fields["retryable"]
    )
