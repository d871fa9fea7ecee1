"""Conditions over the facts that nodes have committed.

{fact: ok.approved, equals: true}
{any: [{fact: plan.pages, at_least: 10}, {not: {fact: plan.language, equals: en}}]}
"""

from __future__ import annotations

import math
from collections.abc import Iterator
from typing import Any, Final

from coord.common.exact_json import Number
from coord.pb import workflow_pb2 as pb
from coord.workflow.forms import name_mistake
from coord.workflow.problems import MAX_PROBLEMS, Path, Problem, did_you_mean, shown

MAX_COMPARISONS: Final = 32
MAX_CONDITION_DEPTH: Final = 4
MAX_FACT_BYTES: Final = 1_024
_MAX_NUMBER: Final = (1 << 63) - 1

COMPARISONS: Final[dict[str, pb.Comparison]] = {
    "equals": pb.COMPARISON_EQUAL,
    "not_equals": pb.COMPARISON_NOT_EQUAL,
    "less_than": pb.COMPARISON_LESS,
    "at_most": pb.COMPARISON_LESS_OR_EQUAL,
    "greater_than": pb.COMPARISON_GREATER,
    "at_least": pb.COMPARISON_GREATER_OR_EQUAL,
    "present": pb.COMPARISON_PRESENT,
}
ORDERED: Final = frozenset(
    {
        pb.COMPARISON_LESS,
        pb.COMPARISON_LESS_OR_EQUAL,
        pb.COMPARISON_GREATER,
        pb.COMPARISON_GREATER_OR_EQUAL,
    }
)
_KINDS: Final = ("fact", "all", "any", "not")


def condition_of(data: Any, path: Path, problems: list[Problem]) -> pb.Condition | None:
    """Return the condition that a mapping describes. Add what is wrong with it to `problems`."""
    before = len(problems)
    found = _read(data, path, problems, 1)
    if len(problems) > before or found is None:
        return None
    if sum(1 for _ in comparisons(found)) > MAX_COMPARISONS:
        text = (
            f"this has more than {MAX_COMPARISONS} comparisons: let a task decide and report one "
            "fact"
        )
        problems.append(Problem(text, path))
        return None
    return found


def comparisons(condition: pb.Condition, path: Path = ()) -> Iterator[tuple[Path, Any]]:
    """Yield all comparisons in a condition, each with its place."""
    kind = condition.WhichOneof("is")
    if kind == "fact":
        yield path, condition.fact
    elif kind == "not":
        yield from comparisons(getattr(condition, "not"), (*path, "not"))
    elif kind is not None:
        for number, one in enumerate(getattr(condition, kind).of):
            yield from comparisons(one, (*path, kind, number))


def condition_data(condition: pb.Condition) -> dict[str, Any]:
    """Return the mapping that describes a condition."""
    kind = condition.WhichOneof("is")
    if kind == "fact":
        return _fact_data(condition.fact)
    if kind == "not":
        return {"not": condition_data(getattr(condition, "not"))}
    assert kind is not None
    return {kind: [condition_data(one) for one in getattr(condition, kind).of]}


def fact_value(value: object) -> pb.FactValue | None:
    """Return the message of a fact, or None for what cannot be one."""
    if isinstance(value, bool):
        return pb.FactValue(flag=value)
    if isinstance(value, int) and -_MAX_NUMBER <= value <= _MAX_NUMBER:
        return pb.FactValue(number=value)
    if isinstance(value, float | Number) and math.isfinite(value):
        return pb.FactValue(real=float(value))
    is_text = isinstance(value, str) and len(value.encode("utf-8", "replace")) <= MAX_FACT_BYTES
    return pb.FactValue(text=value) if isinstance(value, str) and is_text else None


def _read(data: Any, path: Path, problems: list[Problem], depth: int) -> pb.Condition | None:
    if depth > MAX_CONDITION_DEPTH:
        text = (
            f"conditions can be nested at most {MAX_CONDITION_DEPTH} deep: let a task decide and "
            "report one fact"
        )
        problems.append(Problem(text, path))
        return None
    kinds = [kind for kind in _KINDS if isinstance(data, dict) and kind in data]
    if len(kinds) != 1:
        text = (
            f"a condition needs one of {', '.join(_KINDS)}, as in {{fact: plan.pages, at_least: "
            "10}"
        )
        problems.append(Problem(f"{text}, not {shown(data)}", path))
        return None
    kind = kinds[0]
    if kind == "fact":
        return _read_fact(data, path, problems)
    for name in data:
        if name != kind:
            text = f"{name!r} cannot be combined with {kind!r}: remove it"
            problems.append(Problem(text, (*path, name), of_key=True))
    if kind == "not":
        one = _read(data["not"], (*path, "not"), problems, depth + 1)
        return one and _inverse(one)
    return _read_several(kind, data[kind], (*path, kind), problems, depth)


def _read_several(
    kind: str, data: Any, path: Path, problems: list[Problem], depth: int
) -> pb.Condition | None:
    if not isinstance(data, list) or not data:
        problems.append(Problem(f"{kind!r} takes a list of conditions, not {shown(data)}", path))
        return None
    found = [
        _read(one, (*path, number), problems, depth + 1)
        for number, one in enumerate(data)
        if len(problems) <= MAX_PROBLEMS
    ]
    of = pb.Condition.Combined(of=[one for one in found if one is not None])
    return pb.Condition(all=of) if kind == "all" else pb.Condition(any=of)


def _read_fact(data: dict[str, Any], path: Path, problems: list[Problem]) -> pb.Condition | None:
    signs = [name for name in data if name != "fact"]
    for name in signs:
        if name not in COMPARISONS:
            text = f"unknown comparison {name!r}{did_you_mean(name, COMPARISONS)}"
            problems.append(Problem(text, (*path, name), of_key=True))
            return None
    name, dot, fact = str(data["fact"]).rpartition(".")
    if not (name and dot and fact):
        text = f"a fact must be NODE.FACT, such as plan.pages, not {shown(data['fact'])}"
        problems.append(Problem(text, (*path, "fact")))
        return None
    if text := name_mistake(fact, "the fact's name"):
        problems.append(Problem(text, (*path, "fact")))
        return None
    if len(signs) != 1:
        text = f"compare the fact using one of {', '.join(COMPARISONS)}, as in {{equals: true}}"
        problems.append(Problem(text, path))
        return None
    sign, wanted = signs[0], data[signs[0]]
    found = pb.Condition.Fact(node=name, name=fact, comparison=COMPARISONS[sign])
    if sign == "present":
        return _read_presence(found, wanted, (*path, sign), problems)
    value = fact_value(0 if isinstance(wanted, float) and not wanted else wanted)  # also -0.0
    if value is None:
        text = f"a fact must be a short string, a finite number, true or false, not {shown(wanted)}"
        problems.append(Problem(text, (*path, sign)))
        return None
    if COMPARISONS[sign] in ORDERED and isinstance(wanted, bool):
        text = f"true and false have no order: use equals, not {sign}"
        problems.append(Problem(text, (*path, sign)))
        return None
    found.value.CopyFrom(value)
    return pb.Condition(fact=found)


def _read_presence(
    fact: pb.Condition.Fact, wanted: object, path: Path, problems: list[Problem]
) -> pb.Condition | None:
    if not isinstance(wanted, bool):
        problems.append(Problem(f"present must be true or false, not {shown(wanted)}", path))
        return None
    one = pb.Condition(fact=fact)
    return one if wanted else _inverse(one)


def _inverse(condition: pb.Condition) -> pb.Condition:
    options: dict[str, Any] = {"not": condition}
    return pb.Condition(**options)


def _fact_data(fact: pb.Condition.Fact) -> dict[str, Any]:
    sign = next(name for name, number in COMPARISONS.items() if number == fact.comparison)
    kind = fact.value.WhichOneof("value")
    value = True if sign == "present" or kind is None else getattr(fact.value, kind)
    return {"fact": f"{fact.node}.{fact.name}", sign: value}
