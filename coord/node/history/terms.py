"""The terms by which records are indexed, and the queries that find them.

A name becomes a hash that includes its namespace, and an error becomes its trigrams in hexadecimal.
So a query contains only words that are made here, and nothing that a caller has typed."""

from __future__ import annotations

from collections.abc import Iterable
from functools import lru_cache
from typing import Final

from coord.common.records import NamedTuple
from coord.core.base.request import Labels
from coord.core.history.state import Erasure
from coord.core.history.state import term as term  # noqa: PLC0414 - exported
from coord.node.history.records import STATES, TASK

CALLS: Final = term("calls")
"""Marks the records of model calls, also in copies."""

CONVERSATION: Final = term("conversation")
"""Marks the records whose values `coord.node.history.sharing` moves into chunks."""

_HAS_ERROR: Final = "e"
_MAX_TRIGRAMS: Final = 32  # of one query; the candidates are compared with the whole text anyway
_MAX_CACHED_LINE: Final = 256


class Filter(NamedTuple):
    """A search: see coord.v1.ListRunsRequest. `until_ms` is exclusive."""

    namespace: str
    kinds: tuple[str, ...] = tuple(STATES)
    queue: str = ""
    type: str = ""
    states: tuple[str, ...] = ()
    labels: Labels = ()
    error: str = ""
    since_ms: int = 0
    until_ms: int = 1 << 62
    workflow_id: str = ""
    parent: int = 0


@lru_cache(1_024)
def run_terms(namespace: str, queue: str, kind: str, type_: str, state: str) -> str:
    """Return the terms that every run has."""
    terms = [term(namespace, "state", kind, state)]
    if queue:
        terms.append(term(namespace, "queue", queue))
    if type_:
        terms.append(term(namespace, "type", type_))
    return " ".join(terms)


def label_terms(namespace: str, labels: Labels) -> list[str]:
    """Return a term for each label."""
    return [term(namespace, "label", key, value) for key, value in labels]


def correction_term(namespace: str, serial: int, token: int) -> str:
    """Return the term of the reports that take back bookings of a lease."""
    return term(namespace, "corrects", serial, token)


def folded(text: str) -> bytes:
    """Return text in the form in which errors are compared."""
    return text.casefold().encode(errors="replace")


def error_terms(errors: bytes) -> str:
    """Return the terms of folded errors. The lines of tracebacks repeat, so they are cached."""
    lines = dict.fromkeys(errors.split(b"\n"))
    terms = [_cached(line) if len(line) <= _MAX_CACHED_LINE else _joined(line) for line in lines]
    return " ".join([_HAS_ERROR, *terms])


def query_of(wanted: Filter) -> str:
    """Return the query for a search, or "" if no run can match. With an error text, it also finds
    runs that have only its trigrams."""
    namespace = wanted.namespace
    states = [
        term(namespace, "state", kind, state)
        for kind in wanted.kinds
        for state in STATES[kind]
        if (not wanted.states or state in wanted.states) and (kind == TASK or not wanted.queue)
    ]
    if not states:
        return ""
    fields = {
        "queue": wanted.queue,
        "type": wanted.type,
        "within": wanted.workflow_id,
        "parent": wanted.parent,
    }
    terms = [term(namespace, field, value) for field, value in fields.items() if value]
    terms += label_terms(namespace, wanted.labels)
    # The states select the namespace and the kind too, but they are the most expensive part.
    if wanted.states or not terms or (len(wanted.kinds) == 1 and not wanted.queue):
        terms.append(f"({' OR '.join(states)})")
    return " AND ".join(terms + _text_terms(wanted.error))


def _text_terms(text: str) -> list[str]:
    """Return terms that every error with this text has. A shorter line is the prefix of one."""
    if not text:
        return []
    lines = folded(text).split(b"\n")
    terms = list(dict.fromkeys([one for line in lines for one in _trigrams(line)]))
    terms = terms or [f"x{line.hex()}*" for line in lines if line][:1] or [_HAS_ERROR]
    return terms[:: 1 + len(terms) // _MAX_TRIGRAMS]


def erasure_query(erasure: Erasure) -> str:
    """Return the query for the queue or the workflow that an erasure names."""
    if erasure.queue:
        return " OR ".join(
            [term(erasure.namespace, one, erasure.queue) for one in ("queue", "uses")]
        )
    fields = {"within": erasure.workflow_id, "definition": erasure.name}
    return " AND ".join([term(erasure.namespace, *field) for field in fields.items() if field[1]])


def _trigrams(line: bytes) -> Iterable[str]:
    digits = line.hex()
    return ["x" + digits[at : at + 6] for at in range(0, len(digits) - 4, 2)]


def _joined(line: bytes) -> str:
    return " ".join(_trigrams(line + b"\n\n"))


_cached: Final = lru_cache(1_024)(_joined)
