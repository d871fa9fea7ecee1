"""The check of a decoded command against `coord.core.base.limits`: `validate` returns the refusal.

Every command is checked twice: by a service before the command is logged, and by the state machine
when it is applied. The check reads only the command and the feature level, and it must give the
same answer on every node. So nothing here may depend on a locale, a clock or the Unicode tables,
which change between versions of Python.
"""

from __future__ import annotations

from coord.core.base.bounds import MAX_TOKEN, invalid, out_of_range
from coord.core.base.levels import HIGHEST_LEVEL
from coord.core.base.refusal import Rejected
from coord.core.base.request import RequestId
from coord.core.batch import Command
from coord.core.domains import REGISTRY


def validate(command: Command, level: int = HIGHEST_LEVEL) -> Rejected | None:
    """Return why `command` is refused (INVALID_ARGUMENT, TOO_LARGE, ...), or None if it is within
    bounds.

    The message names the field and the allowed values. This function is for services, which may be
    stricter than apply. Apply itself calls the checks of its domains, at the current feature
    level."""
    return REGISTRY.commands[type(command)].validate(command, level)


def validate_request_id(request_id: RequestId | None) -> Rejected | None:
    """Return why a request id is refused, or None. A sequence counts within a session, so it needs
    one; `acked_below` cannot be greater than the sequence."""
    if request_id is None or (
        0 < request_id.session_id <= MAX_TOKEN
        and 0 <= request_id.acked_below <= request_id.sequence <= MAX_TOKEN
    ):  # nearly always
        return None
    if not 0 <= request_id.session_id <= MAX_TOKEN:
        return out_of_range("session_id", request_id.session_id, 0, MAX_TOKEN)
    if not 0 <= request_id.sequence <= MAX_TOKEN:
        return out_of_range("sequence", request_id.sequence, 0, MAX_TOKEN)
    if request_id.session_id == 0 and request_id.sequence != 0:
        return invalid("session_id", "sequence is set, so session_id must name an open session")
    if request_id.sequence != 0 and not 0 <= request_id.acked_below <= request_id.sequence:
        return out_of_range("acked_below", request_id.acked_below, 0, request_id.sequence)
    return None
