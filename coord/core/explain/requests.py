"""The mailbox agents that owe a suspended task their replies."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from coord.common.advice import command_line
from coord.core.auth.grants import Grants
from coord.core.explain.blockers import sees
from coord.core.mailboxes.holding import why_held
from coord.core.mailboxes.state import mailbox_tables
from coord.core.scheduling.blockers import Blocker
from coord.core.state import State
from coord.core.tasks.mail import REPLY
from coord.core.tasks.records import Task

_MAX_SHOWN: Final = 20


def awaited_agents(
    state: State, task: Task, signals: Sequence[str], caller: Grants | None
) -> list[Blocker]:
    """Return a blocker for each mailbox that has an open request of the task. It names the agent's
    instance if there is one that the caller may see, and otherwise the mailbox."""
    tables, found = mailbox_tables(state), dict[str, Blocker]()
    for signal in [one for one in signals if one.startswith(REPLY)][:_MAX_SHOWN]:
        number = signal.removeprefix(REPLY)
        request = tables.requests.get(int(number) if number.isdecimal() else 0)
        if request is None or request.task != task.serial:
            continue
        name, mailbox = request.mailbox[1], tables.mailboxes.get(request.mailbox)
        agent = None if mailbox is None else state.tasks.get(mailbox.instance)
        why = f"mailbox {name!r} owes it a reply"
        if why_held(tables, request.mailbox):
            when = f"an operator releases it: {command_line('coord mailbox list')}"
            found[name] = Blocker("mailbox", name, "WAITING", f"{why}, but is held", when)
        elif agent is None or agent.finished or not sees(caller, agent.queue):
            found[name] = Blocker("mailbox", name, "WAITING", why, "a task receives and replies")
        else:
            when = f"it replies: {command_line('coord task explain', agent.task_id)}"
            why = f"agent {agent.task_id} of {why}"
            found[name] = Blocker("agent", agent.task_id, "WAITING", why, when)
    return list(found.values())
