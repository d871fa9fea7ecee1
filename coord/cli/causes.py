"""The part of `coord task explain` and `coord workflow explain` that leads through descendants."""

from __future__ import annotations

import shlex
from collections.abc import Sequence
from typing import Any, NamedTuple

from coord.cli.output import Lines
from coord.client import Client, Task
from coord.client.diagnosis.failures import Failure, diagnose_failure, has_failed
from coord.client.diagnosis.runs import AnyRun, described, id_of
from coord.client.diagnosis.waits import find_held_descendant


class Cause(NamedTuple):
    """What to add to an explanation, for people and for programs."""

    facts: dict[str, object]
    json: dict[str, Any]


async def find_cause(client: Client, run: AnyRun | None) -> Cause:
    """Return the first failure of a run, or the descendant that holds it up."""
    if run is not None and has_failed(run):
        failure = await diagnose_failure(client, run)
        advice, facts = _advice(failure), dict[str, object]()
        if len(failure.path) > 1 or failure.place:
            facts = {"failed first": failure.summary, "called by": _callers(failure.path)}
        for command in failure.reruns:
            advice += (
                f";\nonce it is parked for its lost lock, '{command}' takes the lock again and"
                " repeats the block's steps"
            )
        if failure.warning:
            advice = f"{failure.warning}:\n{advice}"
        if failure.commands or isinstance(run, Task):
            facts["what to do"] = Lines(advice)
        return Cause(facts, {"first_failure": failure.as_json(), "advice": advice})
    if run is None or run.finished or (held := await find_held_descendant(client, run)) is None:
        return Cause({}, {})
    facts = {"held up by": held.summary, "called by": _callers(held.path)}
    return Cause(facts, {"held_up_by": held.as_json()})


def _callers(path: Sequence[AnyRun]) -> Lines:
    return Lines("\n".join([described(one) for one in reversed(path[:-1])]))


def _advice(failure: Failure) -> str:
    top, commands = failure.top, [f"'{one}'" for one in failure.commands]
    if not commands and not top.workflow_id:
        return f"a retry of {id_of(top)} would be refused now, but you can submit a new task"
    if not commands:  # whether it can run again depends on its workflow
        return f"`coord workflow explain {shlex.quote(top.workflow_id)}` shows how to continue"
    if len(commands) > 1:
        return ", then\n".join(commands)
    if failure.is_final:
        return f"{commands[0]} runs that step again; a plain retry only replays its failure"
    if failure.outcome is not None:
        return (
            f"{commands[0]} discards that outcome, and continues the run;\n"
            f"if the code or a service was at fault instead, fix it and retry {id_of(top)} as it is"
        )
    if top is not failure.origin:
        return f"{commands[0]} retries the whole run, and repeats nothing that succeeded"
    if not isinstance(top, Task):
        return f"{commands[0]} resumes it"
    return f"{commands[0]} retries it with fresh attempts"
