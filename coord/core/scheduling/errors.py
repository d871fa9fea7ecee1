"""Refusals about limits and infeasible tasks, and their messages."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from coord.core.base.refusal import Reason, Rejected, refuse
from coord.core.base.sentences import Case, Sentence, Values
from coord.core.scheduling.placement import connected, has_it

_KEYS_OF_A_LIMIT: Final = "keys_of_a_limit"


def limit_not_found(name: str) -> Rejected:
    """The refusal of a limit that does not exist."""
    return refuse(Reason.LIMIT_NOT_FOUND, ("name", name))


def _limit_not_found(values: Values) -> str:
    name = values["name"]
    return f"limit {name!r} does not exist: create it with `coord limit set`"


def limit_has_no_keys(name: str) -> Rejected:
    """The refusal of a key of a limit that holds for all tasks together."""
    return refuse(
        Reason.INVALID_ARGUMENT, ("field", "key"), ("name", name), ("of", _KEYS_OF_A_LIMIT)
    )


def _no_keys(values: Values) -> str:
    name = values["name"]
    return f"limit {name!r} has no keys: partition it by a label with `coord limit set --by`"


def infeasible(where: tuple[str, str], kind: str, name: str, wanted: str, workers: int) -> Rejected:
    """The refusal of a task that nobody could ever take. `where`: the field and the queue of the
    task. `kind`: a condition of `coord.core.scheduling.placement` that none of the workers meets;
    "all" if each is met by some; "worker" if there are none; "limit" or "budget" if the named limit
    is too small; "gang" if there are too few slots for all tasks, of which `name` is the number."""
    return refuse(
        Reason.INFEASIBLE,
        ("field", where[0]),
        ("kind", kind),
        ("name", name),
        ("queue", where[1]),
        ("wanted", wanted),
        ("workers", str(workers)),
    )


def _infeasible(values: Values) -> str:
    kind, name, wanted, queue = [values[key] for key in ("kind", "name", "wanted", "queue")]
    count = connected(int(values["workers"]))
    if kind in {"limit", "budget"}:
        what = "slots" if kind == "limit" else "units of budget"
        why = f"it needs {wanted} {what} from limit {name!r}, which exceeds the limit's capacity"
    elif kind == "gang":
        why = (
            f"the workers for queue {queue!r} can run at most {wanted} of its {name} tasks "
            "concurrently"
        )
    elif kind == "worker":
        why = f"no worker is connected to queue {queue!r}"
    elif kind == "all":
        why = f"no single worker for queue {queue!r} meets all of its requirements; {count}"
    else:
        why = f"no worker for queue {queue!r} {has_it(kind, name, wanted)}; {count}"
    return (
        f"{values['field']} could never run: {why}; nothing was submitted (without "
        "refuse_infeasible, it would wait)"
    )


SENTENCES: Final[Mapping[Case, Sentence]] = {
    Reason.LIMIT_NOT_FOUND: _limit_not_found,
    (Reason.INVALID_ARGUMENT, _KEYS_OF_A_LIMIT): _no_keys,
    Reason.INFEASIBLE: _infeasible,
}
