"""Refusals about versions, and their messages."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from coord.core.base.refusal import Reason, Rejected, refuse
from coord.core.base.sentences import Case, Sentence, Values

_OTHER_VERSION: Final = "other_version"
_VERSION_OF_RUN: Final = "version_of_run"


def version_not_found(version: str) -> Rejected:
    """Return the refusal of a version that no worker or submitter has declared."""
    return refuse(Reason.VERSION_NOT_FOUND, ("version", version))


def no_other_version(version: str) -> Rejected:
    """Return the refusal of a share whose remainder no version could take."""
    return refuse(
        Reason.INVALID_ARGUMENT, ("field", "share"), ("of", _OTHER_VERSION), ("version", version)
    )


def other_version_of_run(run: str, actual: str, source: str) -> Rejected:
    """Return the refusal to move a run off a version to which it is not pinned."""
    named = (("field", "source"), ("of", _VERSION_OF_RUN), ("run", run), ("version", source))
    return refuse(Reason.INVALID_ARGUMENT, ("actual", actual), *named)


def _not_found(values: Values) -> str:
    return (
        f"unknown version {values['version']!a}: start a worker with that version first; `coord "
        "deployment list` shows the known versions"
    )


def _no_other(values: Values) -> str:
    return (
        f"no other version handles the tasks of version {values['version']!a}, so the remaining "
        "runs would be stuck: start workers with the other version first"
    )


def _other_of_run(values: Values) -> str:
    actual = f"version {values['actual']!a}" if values["actual"] else "no version"
    return f"{values['run']!a} is pinned to {actual}, not to {values['version']!a}"


SENTENCES: Final[Mapping[Case, Sentence]] = {
    Reason.VERSION_NOT_FOUND: _not_found,
    (Reason.INVALID_ARGUMENT, _OTHER_VERSION): _no_other,
    (Reason.INVALID_ARGUMENT, _VERSION_OF_RUN): _other_of_run,
}
