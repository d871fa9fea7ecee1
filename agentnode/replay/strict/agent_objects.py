"""A framework's object that holds a conversation. A replay skips the step that has added messages
to it, so no later step may use it.

Only the classes in `_CONVERSATIONS` certainly continue their messages. Another library's list may
be a mere log, so `agentnode.replay.journal.conversations` only warns of it."""

from __future__ import annotations

import json
from collections.abc import Sequence
from itertools import compress
from typing import Any, Final

from agentnode.base.ports import JournalWrite
from agentnode.errors import ReplayError
from agentnode.replay.execution.run import Run
from agentnode.replay.execution.scope import Given
from agentnode.replay.journal.call import Call
from agentnode.replay.journal.conversations import Conversations
from agentnode.replay.journal.functions import inner_function
from agentnode.replay.journal.history import Aside
from agentnode.replay.journal.slots import Slot
from agentnode.replay.strict.application import Application

_CONVERSATIONS: Final = {("strands", "Agent"), ("agent_framework", "AgentSession")}


class AgentObjects:
    """The objects to which the calls of one run have added messages."""

    def __init__(self, run: Run, application: Application) -> None:
        self._run, self._application = run, application
        self._used: dict[int, tuple[object, str]] = {}  # by ID, with the name of the call

    def watch(self, call: Call, given: Given) -> Given:
        """Reject a call that gets such an object. Otherwise return what watches its data."""
        if not (objects := _given_to(call)) or self._run.is_spared:
            return given
        for one in objects:
            if id(one) in self._used and not self._application.is_outside(one):
                text = (
                    f"{call} gets the {type(one).__name__} to which {self._used[id(one)][1]} has"
                    " added messages. A resumed run would continue without them. Create the object"
                    " inside the step from the history, and return the new history: see"
                    " docs/guides/frameworks/others.md"
                )
                self._run.break_with(ReplayError(text))
        return _Watch(self, call, given, objects)

    def replay(self, call: Call, slot: Slot) -> None:
        """Note the objects to which a recorded call has added messages."""
        if (found := self._run.history.asides.get(Aside.MESSAGES.key(slot))) is not None:
            self.note(call, json.loads(found.outcome))

    def note(self, call: Call, has_grown: list[bool]) -> None:
        for one in compress(_given_to(call), has_grown):
            self._used[id(one)] = one, str(call)


class _Watch:
    def __init__(self, used: AgentObjects, call: Call, given: Given, objects: list[object]) -> None:
        self._used, self._call, self._given = used, call, given
        self._before = [Conversations([one]) for one in objects]

    def watched(self, work: Any) -> Any:
        return self._given.watched(work)

    def changes(self, slot: Slot) -> Sequence[JournalWrite]:
        items, before, self._before = self._given.changes(slot), self._before, []
        if not any(has_grown := [bool(one.warning(self._call)) for one in before]):
            return items
        self._used.note(self._call, has_grown)
        return [*items, Aside.MESSAGES.item(slot, json.dumps(has_grown).encode())]


def _given_to(call: Call) -> list[object]:
    """An agent of Strands with a session manager loads its messages again, so it is left out."""
    return [
        one
        for one in (inner_function(call.function), *call.data.left_out())
        if _is_conversation(type(one))
        and not any(type(part).__name__.endswith("SessionManager") for part in vars(one).values())
    ]


def _is_conversation(kind: type) -> bool:
    return (str(kind.__module__).partition(".")[0], kind.__name__) in _CONVERSATIONS
