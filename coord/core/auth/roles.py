"""The roles that every cluster has, and the rules of roles in the form in which they are looked up.

Rules name a verb and a kind of thing. A role that may manage queues may not read them, unless it
has a rule for that too. The one exception: `submit` on a workflow includes `start`."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final

from coord.core.auth.intervals import EVERYTHING, Intervals
from coord.core.auth.records import Rule
from coord.core.base.access import ALL_NAMES, FIRST_VERBS, Span, Thing, Verb

Act = tuple[str, str]
"""(verb, thing)"""

Allowed = Mapping[Act, Intervals]
"""The names on which an act is allowed; a missing act is allowed on none."""

ADMIN: Final = "admin"

USES_LIMITS: Final[Act] = (Verb.USE.value, Thing.LIMIT.value)
"""The one act that is allowed on all names as long as no role of a user mentions it."""

THING_OF: Final = {Verb.START.value: Thing.WORKFLOW.value, Verb.USE.value: Thing.LIMIT.value}
"""The verbs that apply to one kind of thing only."""

_STARTS: Final[Act] = (Verb.START.value, Thing.WORKFLOW.value)
_OPEN_THINGS: Final = tuple([thing for thing in Thing if thing is not Thing.SECURITY])


def _all(*acts: tuple[Verb, Thing]) -> tuple[Rule, ...]:
    return tuple([Rule(verb.value, thing.value, ALL_NAMES) for verb, thing in acts])


_READ: Final = _all(*[(Verb.READ, thing) for thing in _OPEN_THINGS])
_USE: Final = _all((Verb.USE, Thing.LIMIT))

BUILT_IN: Final[Mapping[str, tuple[Rule, ...]]] = {
    "reader": _READ,
    "worker": (
        *_READ,
        *_all((Verb.WORK, Thing.QUEUE), (Verb.WRITE, Thing.KEY), (Verb.WRITE, Thing.LOCK)),
    ),
    "submitter": (*_READ, *_all((Verb.SUBMIT, Thing.QUEUE), (Verb.SUBMIT, Thing.WORKFLOW))),
    "operator": _all(*[(verb, thing) for verb in FIRST_VERBS for thing in _OPEN_THINGS]) + _USE,
    ADMIN: _all(*[(verb, thing) for verb in FIRST_VERBS for thing in Thing]) + _USE,
}
"""The rules of the roles that nobody can change."""


def compile_rules(rules: Iterable[Rule]) -> Allowed:
    """Return what rules allow together."""
    spans: dict[Act, list[Span]] = {}
    for verb, thing, span in rules:
        spans.setdefault((verb, thing), []).append(span)
        if verb == Verb.SUBMIT.value and thing == Thing.WORKFLOW.value:
            spans.setdefault(_STARTS, []).append(span)
    return {act: Intervals(of_act) for act, of_act in spans.items()}


BUILT_IN_ALLOWED: Final = {name: compile_rules(rules) for name, rules in BUILT_IN.items()}


def union(parts: Iterable[Allowed]) -> Allowed:
    """Return what is allowed by any of these."""
    found: dict[Act, list[Intervals]] = {}
    for part in parts:
        for act, names in part.items():
            found.setdefault(act, []).append(names)
    return {act: _together(names) for act, names in found.items()}


def common(one: Allowed, other: Allowed) -> Allowed:
    """Return what is allowed by both. A restriction of limits stays even if no limit is left."""
    shared = {act: names.common(other[act]) for act, names in one.items() if act in other}
    return {act: names for act, names in shared.items() if names.spans or act == USES_LIMITS}


def _together(names: list[Intervals]) -> Intervals:
    if len(names) == 1:
        return names[0]
    if any(one.is_all for one in names):
        return EVERYTHING
    return Intervals([span for one in names for span in one.spans])
