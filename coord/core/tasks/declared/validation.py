"""The bounds of a declared task type."""

from __future__ import annotations

from collections.abc import Sized
from dataclasses import replace
from typing import Final

from coord.core.base.bounds import invalid, too_large, validate_name
from coord.core.base.limits import LIMITS
from coord.core.base.refusal import Rejected
from coord.core.scheduling.versions import version_in
from coord.core.tasks.computed import AFFINITY, CONCURRENCY, DELAY, FAIRNESS, LABEL
from coord.core.tasks.declared.records import UNDECLARABLE, ArgumentOption, TaskType
from coord.core.tasks.spec import check_spec

_MAX_NAMES: Final = 256  # parameters, aliases or spellings
_MAX_PATH_NAMES: Final = 32
_NOT_LABELS: Final = (CONCURRENCY, FAIRNESS, AFFINITY, DELAY)


def check_type(one: TaskType) -> Rejected | None:
    """Return why a type cannot be declared, or None."""
    for name in UNDECLARABLE:
        if getattr(one.options, name):
            return invalid(name, f"{name} belongs to a single task and cannot be declared")
    parameters, options = one.binding
    labels = [*one.options.labels, *[at for at in options if at.option not in _NOT_LABELS]]
    refused = (
        validate_name("name", one.name)
        or validate_name("rate_limit", one.rate_limit, empty_allowed=True)
        or validate_name("definition", one.definition, empty_allowed=True)
        or validate_name("source", one.source, empty_allowed=True)
        or check_spec(replace(one.options, queue=one.name))
        or _check_length("aliases", one.aliases, _MAX_NAMES)
        or _check_length("parameters", parameters, _MAX_NAMES)
        or _check_length("labels", labels, LIMITS.max_labels)
        or _check_length("from_arguments", options, LIMITS.max_labels + len(_NOT_LABELS))
        or _check_length("computed", one.computed, LIMITS.max_labels + len(_NOT_LABELS))
    )
    if refused is None and version_in(one.options.needs):
        return invalid("requirements", "a declaration cannot require a version")
    for alias in one.aliases:
        refused = refused or validate_name("aliases", alias, empty_allowed=True)
    for name in one.computed:
        refused = refused or _check_name("computed", name)
    names = {parameter.name for parameter in parameters}
    for option in options:
        refused = refused or _check_option(option, names)
    return refused


def _check_name(field: str, option: str) -> Rejected | None:
    if option not in _NOT_LABELS and not option.startswith(LABEL):
        return invalid(field, f"{field} can set only {', '.join(_NOT_LABELS)} and {LABEL}NAME")
    return validate_name(field, option.removeprefix(LABEL))


def _check_option(one: ArgumentOption, parameters: set[str]) -> Rejected | None:
    field = "from_arguments"
    if refused := _check_name(field, one.option):
        return refused
    has_names = bool(one.path) and min([len(step.names) for step in one.path]) > 0
    if not has_names or one.path[0].names[0] not in parameters:
        return invalid(field, f"{field} needs a path of names that starts at a parameter")
    names = [name for step in one.path for name in step.names]
    refused = _check_length("path", names, _MAX_PATH_NAMES)
    refused = refused or _check_length("spellings", one.spellings, _MAX_NAMES)
    for name in names:
        refused = refused or validate_name(field, name)
    for text in [*[step.fallback or "" for step in one.path], *dict(one.spellings).values()]:
        refused = refused or validate_name(field, text, empty_allowed=True)
    return refused


def _check_length(field: str, items: Sized, limit: int) -> Rejected | None:
    return too_large(field, len(items), limit, "items") if len(items) > limit else None
