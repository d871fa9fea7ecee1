"""Refusals about limits in words; see `coord.core.base.sentences`."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from coord.core.base.refusal import Reason
from coord.core.base.sentences import Case, Sentence, Values
from coord.core.scheduling.placement import connected, has_it
from coord.core.scheduling.refusals import KEYS_OF_A_LIMIT


def _limit_not_found(values: Values) -> str:
    name = values["name"]
    return f"limit {name!a} does not exist: create it with `coord limit set`"


def _no_keys(values: Values) -> str:
    name = values["name"]
    return f"limit {name!a} has no keys: partition it by a label with `coord limit set --by`"


def _infeasible(values: Values) -> str:
    kind, name, wanted, queue = [values[key] for key in ("kind", "name", "wanted", "queue")]
    count = connected(int(values["workers"]))
    if kind in {"limit", "budget"}:
        what = "slots" if kind == "limit" else "units of budget"
        why = f"it needs {wanted} {what} from limit {name!a}, which exceeds the limit's capacity"
    elif kind == "gang":
        why = (
            f"the workers for queue {queue!a} can run at most {wanted} of its {name} tasks "
            "concurrently"
        )
    elif kind == "worker":
        why = f"no worker is connected to queue {queue!a}"
    elif kind == "all":
        why = f"no single worker for queue {queue!a} meets all of its requirements; {count}"
    else:
        why = f"no worker for queue {queue!a} {has_it(kind, name, wanted)}; {count}"
    return (
        f"{values['field']} could never run: {why}; nothing was submitted (without "
        "refuse_infeasible, it would wait)"
    )


SENTENCES: Final[Mapping[Case, Sentence]] = {
    Reason.LIMIT_NOT_FOUND: _limit_not_found,
    (Reason.INVALID_ARGUMENT, KEYS_OF_A_LIMIT): _no_keys,
    Reason.INFEASIBLE: _infeasible,
}
