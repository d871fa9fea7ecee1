"""The page of a mailbox: its agent's state and recent turns, and its unread and failed messages."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from typing import Final

from coord.client import JournalEntry, MailboxAgent, MailboxInfo, NotFoundError, Run, RunAttempt
from coord.client.history.costs import ModelCall
from coord.client.history.window import read_turn
from coord.client.mailboxes.types import MAILBOX_LABEL, MAILBOX_SIGNAL, SUBSCRIPTION, TOPIC_PREFIX
from coord.client.runs.entries import note_of
from coord.web.dashboard import explain
from coord.web.dashboard.label_syntax import labels_text
from coord.web.dashboard.pages.topics import dead_letter_previews, message_previews
from coord.web.dashboard.reading import optional
from coord.web.dashboard.recorded import BRIEFLY_MS, if_available
from coord.web.dashboard.section import Section
from coord.web.dashboard.story.content import Content, outcome_content
from coord.web.dashboard.story.conversation import as_text, parsed
from coord.web.dashboard.story.records import (
    TaskRecord,
    charges_of,
    read_entries,
    read_entry,
    read_task,
)
from coord.web.dashboard.story.spending import facts_of, read_total
from coord.web.dashboard.story.steps import steps_of
from coord.web.dashboard.story.turns import restarts_of
from coord.web.dashboard.visit import Visit

section = Section()

_SHOWN_TURNS: Final = 20
_SHOWN_MESSAGES: Final = 10
_EARLIER_INSTANCES: Final = 10
_CHILDREN: Final = 100  # of an instance
_FIRST_ENTRIES: Final = 10  # of a turn, among which its message is sought
_CALLS: Final = 1_000  # of an instance


@dataclass(slots=True)
class _Turn:
    """What an instance did between two restarts."""

    task_id: str
    state: str
    ended_ms: int
    leases: list[RunAttempt]
    error: str = ""
    url: str = ""  # of its steps, if they are kept
    message: str = ""
    calls: list[ModelCall] = field(default_factory=list)  # without those of its children
    children: list[Run] = field(default_factory=list)

    @property
    def running_ms(self) -> int:
        return sum(max(0, one.ended_unix_ms - one.started_unix_ms) for one in self.leases)

    @property
    def charges(self) -> Counter[str]:
        return charges_of(self.leases)


@section.page("mailbox", title="Mailbox", nav="topics")
async def mailbox_page(visit: Visit) -> dict[str, object]:
    client, name = visit.client, visit.required("name")
    listed = await client.mailboxes.list(name, limit=1)
    if not listed or listed[0].name != name:
        raise NotFoundError(f"mailbox {name} does not exist", "TOPIC_NOT_FOUND")
    info, topic = listed[0], await client.topics.get(TOPIC_PREFIX + name)
    agents = await optional(client.mailboxes.agents()) or []
    agent = next((one for one in agents if one.name == name.partition("/")[0]), None)
    instances = await _instances(visit, info, agent, topic.created_unix_ms)
    live = instances[0].live if instances and instances[0].id == info.task_id else None
    is_idle = not info.task_id or (live is not None and live.waits_for == (MAILBOX_SIGNAL + name,))
    turns = [turn for one in instances for turn in [*_turns(one)][::-1]][:_SHOWN_TURNS]
    await asyncio.gather(*(_add_children(visit, one.id, turns) for one in instances))
    await asyncio.gather(*(_add_calls(visit, one.id, turns) for one in instances))
    by_id = {one.id: one for one in instances}
    await asyncio.gather(*(_add_message(visit, by_id[turn.task_id], turn) for turn in turns))
    total = await read_total(client, topic.created_unix_ms, labels={MAILBOX_LABEL: name})
    dead = dead_letter_previews(visit, topic.name, SUBSCRIPTION, _SHOWN_MESSAGES)
    held = await client.mailboxes.list(name, held=True, limit=1) if info.blocked else []
    return {
        "title": name,
        "is_held": name in [one.name for one in held],
        "mailbox": info,
        "topic": topic.name,
        "agent": agent,
        "status": "idle" if is_idle else live.state if live else "",
        "chain": await explain.task_chain(visit, live) if live and not is_idle else [],
        "state": await _state(visit, info, instances),
        "state_url": visit.url("task/step", id=instances[0].id, step=1) if instances else "",
        "turns": turns,
        "facts_of": facts_of,
        "cost": total.price,
        "cost_note": total.note,
        "cost_url": visit.url("cost", by="task", label=labels_text({MAILBOX_LABEL: name})),
        "unread": await message_previews(visit, topic.name, _SHOWN_MESSAGES) if info.unread else [],
        "dead_letters": await optional(dead) or [],
    }


async def _instances(
    visit: Visit, info: MailboxInfo, agent: MailboxAgent | None, since_ms: int
) -> list[TaskRecord]:
    """Return the tasks that have served the mailbox, newest first."""
    ids = [info.task_id] if info.task_id else []
    if agent is not None:
        listing = visit.client.history.list(
            queue=agent.queue,
            type=agent.type,
            labels={MAILBOX_LABEL: info.name},
            since_unix_ms=since_ms,
            limit=_EARLIER_INSTANCES,
            timeout_ms=BRIEFLY_MS,
        )
        ids += [one.id for one in page.runs] if (page := await if_available(listing)) else []
    reads = (if_available(read_task(visit.client, one, values=False)) for one in dict.fromkeys(ids))
    return [one for one in await asyncio.gather(*reads) if one]


async def _state(visit: Visit, info: MailboxInfo, instances: list[TaskRecord]) -> Content | str:
    """Return the arguments of the last restart, or why there are none to show."""
    if info.task_id and (not instances or instances[0].id != info.task_id):
        return f"The state is in task {info.task_id}, which could not be read."
    if not instances:
        return "No instance is running, and the history has none."
    if instances[0].state == "completed":
        return "The agent has returned, so its next instance starts with the default state."
    first = await read_entry(visit.client, instances[0], 1)
    if first and note_of(first) == "restart" and first.outcome:
        return outcome_content(first.outcome)
    return (
        "The agent has not saved a state with ctx.restart. "
        f"The steps of task {instances[0].id} show the messages that it has received."
    )


def _turns(task: TaskRecord) -> Iterator[_Turn]:
    """Yield the finished turns, oldest first. A restart ends its lease as completed."""
    leases: list[RunAttempt] = []
    for one in task.attempts:
        leases.append(one)
        if one.outcome == "completed":
            errors = [lease.error for lease in leases if lease.outcome in ("failed", "lost")]
            yield _Turn(task.id, "completed", one.ended_unix_ms, leases, "".join(errors[-1:]))
            leases = []
    if task.finished_ms and task.state != "completed":
        yield _Turn(task.id, task.state, task.finished_ms, leases, task.error)


async def _add_message(visit: Visit, task: TaskRecord, turn: _Turn) -> None:
    client, restarts = visit.client, restarts_of(task)
    token = turn.leases[-1].fencing_token if turn.leases else 0
    entries: Sequence[JournalEntry] | None
    if token in restarts:
        back = restarts.index(token) + 1
        reading = read_turn(client.history, task.id, back, token, preview_ms=BRIEFLY_MS)
        entries = found.steps if (found := await if_available(reading)) else None
    else:
        entries = await if_available(read_entries(client, task, 0, _FIRST_ENTRIES, outcomes=True))
    if entries:
        turn.url = visit.url("task", id=task.id, turn=token if token in restarts else None)
        for step in steps_of(0, entries, ()):
            if step.kind == "message" and (data := step.entry.outcome):
                turn.message = as_text(parsed(data) or data.decode(errors="replace"))
                return


async def _add_calls(visit: Visit, task_id: str, turns: list[_Turn]) -> None:
    reading = visit.client.history.model_calls(task_id, limit=_CALLS, timeout_ms=BRIEFLY_MS)
    calls = await if_available(reading) or []
    cut_at = calls[0].fencing_token if len(calls) == _CALLS else 0
    for turn in turns:
        tokens = {lease.fencing_token for lease in turn.leases}
        if turn.task_id == task_id and min(tokens, default=0) > cut_at:
            turn.calls = [call for call in calls if call.fencing_token in tokens]


async def _add_children(visit: Visit, task_id: str, turns: list[_Turn]) -> None:
    """Give each finished child to the turn that started it. A task's ID and a fencing token are
    both revisions, so they are in order even within one millisecond."""
    own = [turn for turn in turns if turn.task_id == task_id and turn.leases]
    listing = visit.client.history.list(
        parent_task_id=task_id, limit=_CHILDREN, timeout_ms=BRIEFLY_MS
    )
    page = await if_available(listing)
    for run in page.runs[::-1] if page else ():
        for turn in own:
            first = turn.leases[0]
            is_later = run.kind != "task" or int(run.id[1:]) > first.fencing_token
            if is_later and first.started_unix_ms <= run.submitted_unix_ms <= turn.ended_ms:
                turn.children.append(run)
                break
