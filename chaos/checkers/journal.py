"""The checker for steps and effects of tasks.

The evidence is a file to which all agents append what they really do, and the results of the tasks.
Verified, beside what `agents` verifies:

- A step that has returned to one holder of a task never runs again for a later one, and always has
  the same outcome.
- An effect happens at most once. Its outcome is the one that the task tells, unless the task says
  that nobody knows it.
- A call creates one child, whose result the task gets in every replay.

Not verified: that an effect of unknown outcome has happened, or that it has not. Nobody can know.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from chaos.checkers.agents import check_agents
from chaos.checkers.result import CheckBounds, CheckResult, judged
from chaos.histories.history import HistoryEvent, calls

Note = Mapping[str, Any]


def check_journal(events: Sequence[HistoryEvent], bounds: CheckBounds) -> CheckResult:
    tasks = check_agents(events, bounds)
    ended = {call.invoke.f: call for call in calls(events) if call.ok}
    outside, final = ended.get("look-outside"), ended.get("list-tasks")
    if outside is None or final is None:
        return tasks
    places: dict[tuple[str, str], list[Note]] = defaultdict(list)
    for note in outside.result:
        places[note["task"], note["key"]].append(note)
    told = {task["task"]: (task["result"] or {}).get("outcomes", {}) for task in final.result}
    wrong = [
        f"{key} of {task}: {line}"
        for (task, key), notes in places.items()
        for line in (
            *_wrong_steps(notes),
            *_wrong_children(notes),
            *_wrong_effects(notes, told.get(task, {}).get(key)),
        )
    ]
    unknown = sum(list(outcomes.values()).count(None) for outcomes in told.values())
    done = [note["what"] for note in outside.result]
    facts = {
        **tasks.facts,
        "steps_run": done.count("ran"),
        "children_run": done.count("child"),
        "effects": done.count("happened"),
        "effects_of_unknown_outcome": unknown,
    }
    enough = tasks.valid is True and bool(done)
    return judged([*tasks.anomalies, *wrong], facts, [outside], enough=enough)


def _wrong_steps(notes: Sequence[Note]) -> Iterator[str]:
    returned: Note | None = None
    for note in notes:
        if returned is None:
            returned = note if note["what"] == "returned" else None
        elif note["what"] == "ran" and note["token"] >= returned["token"]:
            yield f"token {note['token']} ran it, although {returned['token']} had its outcome"
        elif note["what"] == "returned" and note["outcome"] != returned["outcome"]:
            yield f"it returned {returned['outcome']}, and then {note['outcome']}"


def _wrong_children(notes: Sequence[Note]) -> Iterator[str]:
    children = sorted({note["outcome"] for note in notes if note["what"] == "child"})
    if len(children) > 1:
        yield f"it created {len(children)} children: {', '.join(children)}"


def _wrong_effects(notes: Sequence[Note], told: str | None) -> Iterator[str]:
    happened = [note for note in notes if note["what"] == "happened"]
    if len(happened) > 1:
        tokens = ", ".join(str(note["token"]) for note in happened)
        yield f"it happened {len(happened)} times, under the tokens {tokens}"
    elif happened and told is not None and told != happened[0]["outcome"]:
        yield f"its outcome is {happened[0]['outcome']}, but the task tells {told}"
