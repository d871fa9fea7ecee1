"""The forms of `coord.workflow.forms`, filled from plain data, and what is wrong with that."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final, TypeVar, get_args

from pydantic import BaseModel, ValidationError
from pydantic_core import ErrorDetails

from coord.workflow.problems import MAX_PROBLEMS, Path, Problem, closest, did_you_mean, shown

F = TypeVar("F", bound=BaseModel)

_TYPES: Final = {
    "string_type": "a string",
    "int_type": "an integer",
    "bool_type": "true or false",
    "list_type": "a list",
    "dict_type": "a mapping",
    "model_type": "a mapping",
    "model_attributes_type": "a mapping",
}
_EXAMPLES: Final = {
    "map": "{over: plan}",
    "loop": "{until: {fact: draft.good, equals: true}, max_iterations: 5}",
    "compensate": "{queue: web, type: undo}",
    "on_failure": "{queue: ops, type: alert}",
    "on_exit": "{queue: ops, type: clean_up}",
    "approve": "{roles: [editor]}",
    "wait": "{signals: [paid]}",
}
_NOT_HERE: Final = {
    "payload": "use args for the input",
    "idempotency_key": "the workflow already creates each task only once",
    "retention_ms": "results are kept as long as the workflow",
    "not_before_unix_ms": "add a node with sleep_ms before this one",
    "timeout_ms": "use attempt_timeout_ms or total_timeout_ms",
    "timeout": "use attempt_timeout_ms or total_timeout_ms",
    "depends_on": "use after",
    "needs": "use after",
    "if": "use when",
    "condition": "use when",
    "name": "a node's key is its name",
    "task": "use type",
    "function": "use type",
    "retries": "use max_attempts",
}


def filled(
    form: type[F],
    data: Any,
    path: Path,
    problems: list[Problem],
    *,
    others: Mapping[str, Any] | None = None,
) -> F | None:
    """Return the form with what is right in `data`, and add what is wrong to `problems`. None if
    that leaves too little. `others` are fields that the same mapping has beside those of the
    form."""
    if not isinstance(data, dict):
        problems.append(Problem(f"expected a mapping of fields, not {shown(data)}", path))
        return None
    kinds = [*(others or {})]
    left, told = data, False
    while True:
        try:
            return form.model_validate(left)
        except ValidationError as error:
            details = error.errors(include_url=False)
        if not told:
            problems += _problems(details[:MAX_PROBLEMS], path, form, kinds)
            told = True
        if len(details) > MAX_PROBLEMS:  # removing them one by one would take quadratic time
            wrong = {one["loc"][0] for one in details}
            if wrong.isdisjoint(left):
                return None
            left = {name: value for name, value in left.items() if name not in wrong}
            continue
        before = left
        for one in reversed(details):  # so that the places of those before it stay right
            place = _in_data(one["loc"])
            is_missing = one["type"] == "missing"
            if is_missing and len(place) == 1:
                return None
            left = _without(left, place[:-1] if is_missing else place)
        if left == before:
            return None


def _without(data: Any, place: Path) -> Any:
    """Return data without the value at a place. The data itself stays as it is."""
    if not place or not isinstance(data, dict | list):
        return data
    if isinstance(data, list):
        number = int(place[0])
        if number >= len(data):
            return data
        inside = [] if _ends(data[number], place) else [_without(data[number], place[1:])]
        return [*data[:number], *inside, *data[number + 1 :]]
    found = dict(data)
    if place[0] in found:
        if _ends(found[place[0]], place):
            del found[place[0]]
        else:
            found[place[0]] = _without(found[place[0]], place[1:])
    return found


def _ends(value: Any, place: Path) -> bool:
    """Return whether the rest of a place is not in the value itself, but in what was made of it."""
    return len(place) == 1 or not isinstance(value, dict | list)


def _problems(
    details: list[ErrorDetails], path: Path, form: type[BaseModel], others: list[str]
) -> list[Problem]:
    found: dict[Path, Problem] = {}
    known = {one["loc"]: _known_at(form, one["loc"], others) for one in details}
    meant = {(one["loc"][:-1], near) for one in details if (near := _meant(one, known[one["loc"]]))}
    is_other = any(((), name) in meant for name in others)
    for one in details:
        where, name = one["loc"][:-1], one["loc"][-1]
        if one["type"] == "missing" and ((where, name) in meant or (is_other and not where)):
            continue
        place = (*path, *_in_data(one["loc"]))
        is_key = one["type"] == "extra_forbidden" or name == "[key]"
        message = _message(one, known[one["loc"]])
        found.setdefault(place, Problem(message, place, of_key=is_key))
    return [*found.values()]


def _known_at(
    form: type[BaseModel], location: tuple[int | str, ...], others: list[str]
) -> list[str]:
    """Return the fields that the mapping can have in which a place is."""
    inner: type[BaseModel] | None = form
    for part in location[:-1]:
        if isinstance(part, str) and inner is not None:
            field = inner.model_fields.get(part)
            inner = None if field is None else _form_in(field.annotation)
    return [*(inner.model_fields if inner else ()), *(others if len(location) == 1 else ())]


def _form_in(annotation: Any) -> type[BaseModel] | None:
    """Return the form in the type of a field, which may be a list of it, or None."""
    if isinstance(annotation, type) and issubclass(annotation, BaseModel):
        return annotation
    return next((form for one in get_args(annotation) if (form := _form_in(one))), None)


def _meant(one: ErrorDetails, known: list[str]) -> str:
    """Return the field whose name was meant by an unknown one."""
    return closest(str(one["loc"][-1]), known) if one["type"] == "extra_forbidden" else ""


def _in_data(location: tuple[int | str, ...]) -> Path:
    """Return the place without what pydantic adds if a key is wrong."""
    return location[:-1] if location[-1] == "[key]" else location


def _message(one: ErrorDetails, known: list[str]) -> str:
    kind, given, name = one["type"], one["input"], str(one["loc"][-1])
    if kind == "told":
        return one["msg"]
    if kind == "missing":
        return f"{name} is missing: add it"
    if kind == "extra_forbidden":
        if f"{name}_ms" in known:
            known = [f"{name}_ms"]
        elif name in _NOT_HERE:
            return f"unknown field {name!r}: {_NOT_HERE[name]}"
        return f"unknown field {name!r}{did_you_mean(name, known)}"
    if kind == "literal_error":
        allowed = one["ctx"]["expected"].replace("'", "")
        return f"{name} must be {allowed}, not {shown(given)}"
    if isinstance(one["loc"][-1], int):
        name = "this"
    if kind == "int_type" and name.endswith("_ms"):
        return f"{name} must be a whole number of milliseconds, not {shown(given)}"
    if kind in _TYPES:
        example = f", such as {_EXAMPLES[name]}," if name in _EXAMPLES else ","
        return f"{name} must be {_TYPES[kind]}{example} not {shown(given)}"
    return f"{name}: {one['msg']}"
