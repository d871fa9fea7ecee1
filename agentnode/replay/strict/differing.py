"""Finds the part of an argument in which a call differs from its record, for a parked run's reason.

The digest shows only which argument differs. The journal has the content of an approval, and with
`record_inputs` that of any argument. A value that has just been read from the clock is a likely
cause."""

from __future__ import annotations

import json
import time
from collections.abc import Iterator
from contextlib import suppress
from datetime import datetime
from itertools import zip_longest
from typing import Any, Final

from agentnode.base.values import to_message
from agentnode.replay.execution.run import Run
from agentnode.replay.journal.call import APPROVAL, Call
from agentnode.replay.journal.functions import parameter_name
from agentnode.replay.journal.inputs.capture import input_of
from agentnode.replay.journal.inputs.plain import plain_copy
from agentnode.replay.journal.lease_paths import portable
from coord.client.runs.inputs import StepInputs

_MAX_PATH_CHARS: Final = 200
_SLACK_S: Final = 5  # for rounding, and for the time that the replay took to start


def differing_part(run: Run, call: Call, number: int) -> str:
    """Return a sentence about how a call differs from the entry with this number, or ""."""
    with suppress(Exception):  # the input is too large, or the user's redaction has failed
        recorded = StepInputs(run.entries).of(number)
        given = input_of(call, run.journal.inputs.setting)
        if given and recorded and recorded.value and run.journal.inputs.is_enabled:
            path = _first_difference(given, recorded.value)
            return f"The first difference is at {path}" if path else ""
    return ""


def differing_content(run: Run, call: Call, number: int) -> str:
    """Return what an approval has that the request in this entry had not, as in "other roles"."""
    with suppress(Exception):  # the content is not JSON
        recorded = next(one.outcome for one in run.entries if one.number == number)
        new, old = (json.loads(one) for one in (to_message(call.args[0]), recorded))
        if not (isinstance(new, dict) and [*new] == ["sha256"]):  # see `Content.digest`
            path = _first_difference({"content": new}, {"content": old})
            return (
                f"another value for {path}" if path else "other roles, or content of another type"
            )
    return "other content or roles"


def fresh_time(run: Run, call: Call, digest: str) -> str:
    """Return a sentence about a changed value that has just been read from the clock, or ""."""
    with suppress(Exception):  # the call has no data, or too much
        values, is_approval = call.data.values, call.identity.startswith(APPROVAL)
        named = {
            "content" if is_approval else parameter_name(call, name).split()[-1]: values[name]
            for name in call.data.changed_since(digest)
        }
        for path, value in _leaves(plain_copy(named)):
            if _is_recent(value, run.elapsed_ms / 1_000 + _SLACK_S):
                return f"{path} holds the current time: take that from ctx.now()"
    return ""


def _first_difference(given: object, recorded: object) -> str:
    for new, old in zip_longest(_leaves(given), _leaves(recorded)):
        if portable(repr(new)) != portable(repr(old)):
            # The leaves are sorted, so after a removed field the call continues with the next one.
            is_removed = old is not None and old[0] not in dict(_leaves(given))
            return (old if is_removed else new or old)[0]
    return ""


def _leaves(value: Any, path: str = "") -> Iterator[tuple[str, object]]:
    if isinstance(value, dict):
        for key in sorted(value):
            yield from _leaves(
                value[key], path + (f".{key}" if key.isidentifier() else f"[{key!r}]")
            )
    elif isinstance(value, list):
        for at, one in enumerate(value):
            yield from _leaves(one, f"{path}[{at}]")
        yield f"the end of {path[1:_MAX_PATH_CHARS]}", None
    else:
        yield path[1:_MAX_PATH_CHARS], value


def _is_recent(value: Any, within_s: float) -> bool:
    with suppress(TypeError, ValueError, OverflowError):
        number = datetime.fromisoformat(value).timestamp() if isinstance(value, str) else value
        return any(abs(time.time() - number / unit) < within_s for unit in (1, 1e3, 1e9))
    return False
