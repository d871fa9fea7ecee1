"""The definitions that callers pass, in any of the forms that they may have."""

from __future__ import annotations

import warnings
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any, Final, Protocol

from coord.client.deployment_types import AppVersion
from coord.client.workflow_types import DefinitionInfo, StoredDefinition
from coord.pb import workflow_pb2 as pb
from coord.workflow.bundle import Bundle
from coord.workflow.problems import DefinitionWarning, Problem, shown

_SUFFIXES: Final = (".yaml", ".yml", ".json")


class WorkflowLike(Protocol):
    """A function with `@agent.workflow()`."""

    @property
    def definition(self) -> Bundle: ...


NewDefinition = Bundle | WorkflowLike | pb.WorkflowDefinition | Mapping[str, Any] | Path
"""A definition that may be unknown to the cluster. A mapping has the form of a file."""

AnyDefinition = str | StoredDefinition | DefinitionInfo | NewDefinition
"""The same, or the name or the digest of one that is stored."""


def definition_of(given: object) -> Bundle | str:
    """Return a definition with all that it needs, or the name or the digest of a stored one. Raises
    TypeError for anything else, DefinitionError for a definition with mistakes, and OSError for a
    file that cannot be read."""
    if isinstance(given, Bundle):
        return given
    if isinstance(given, StoredDefinition | DefinitionInfo):
        return given.digest
    if isinstance(given, pb.WorkflowDefinition):
        return Bundle.of(given)
    if isinstance(given, Mapping):
        from coord.workflow.compiling import compiled  # loads pydantic, which takes long
        from coord.workflow.decisions import decision_problems, reject_unless_spared
        from coord.workflow.pitfalls import unknown_signals

        definition = compiled({**given})
        _warn([*reject_unless_spared(decision_problems(definition)), *unknown_signals(definition)])
        return Bundle.of(definition)
    if isinstance(given, Path) or (isinstance(given, str) and _is_file(given)):
        from coord.workflow.files import read_file

        bundle = read_file(given)
        _warn(bundle.all_warnings)
        return bundle
    if isinstance(given, str):
        return given
    return _drawn(given)


def new_definition(given: object) -> Bundle:
    """Return a definition with all that it needs. Raises the errors of `definition_of`, and
    TypeError for a name."""
    found = definition_of(given)
    if isinstance(found, str):
        raise TypeError(f"{found!r} only names a definition: pass the definition itself")
    return found


def version_of(given: object) -> AppVersion | None:
    """Return the version of the agent that a workflow function belongs to, if it has one."""
    found = getattr(given, "app_version", None)
    return found if isinstance(found, AppVersion) else None


def _warn(problems: Iterable[Problem]) -> None:
    for problem in problems:
        warnings.warn(str(problem), DefinitionWarning, stacklevel=4)


def _is_file(text: str) -> bool:
    return text.endswith(_SUFFIXES) and Path(text).is_file()


def _drawn(given: object) -> Bundle:
    """Return what the function of a workflow describes."""
    found = getattr(given, "definition", None)
    if isinstance(found, Bundle):
        return found
    if callable(given):
        name = getattr(given, "__name__", None) or shown(given)
        raise TypeError(
            f"{name} is not a workflow: pass a function decorated with @agent.workflow()"
        )
    raise TypeError(
        f"expected a workflow definition, or the name or digest of a stored one, not {shown(given)}"
    )
