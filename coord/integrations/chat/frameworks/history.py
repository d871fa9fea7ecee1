"""Earlier turns, as a model can take them, and as a framework that stores them must keep them."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from coord.integrations.chat.parts import Exchange, Part, position, text_of
from coord.integrations.chat.summaries import is_summary
from coord.integrations.chat.turn import REPLACED_CHARS, Turn


def for_model(turns: Iterable[Exchange]) -> Iterator[Exchange]:
    """Yield the accepted turns with only their text and tool calls. Each call has a result, even in
    a turn that was stopped, and a name and arguments that providers accept."""
    for turn in turns:
        if not turn.is_withheld:
            parts = [_call(one.ended()) if one.kind == "tool" else one for one in turn.parts]
            kept = (one for one in parts if one.is_accepted_text or one.kind == "tool")
            yield turn._replace(parts=tuple(kept))


def _call(part: Part) -> Part:
    return part._replace(
        name=re.sub(r"[^A-Za-z0-9_-]", "_", part.name)[:64],
        value=part.value if isinstance(part.value, dict) else {"value": part.value},
    )


class Stored(NamedTuple):
    """An entry of a thread or session. `owner` is the turn that has added it, if that was noted,
    and `question` is its text if it is a user's message."""

    owner: str
    question: str | None


class Transcript:
    """Decides what a thread or session may keep. A turn can be stopped at any point, so it is the
    next turn that makes them agree with the transcript."""

    def __init__(self, earlier: Sequence[Exchange], replaced: Sequence[Exchange]) -> None:
        self._earlier = {one.task_id: one for one in earlier}
        self._replaced = {one.task_id: one for one in replaced}

    @classmethod
    async def before(cls, turn: Turn) -> Transcript:
        """It has the previous turn even if `history=0` or a summary leaves that out."""
        earlier = [one for one in turn._earlier if not is_summary(one)]
        if not earlier and turn._read_previous is not None:
            earlier = await turn._read_previous()
        return cls(earlier, turn._replaced)

    def has_removed(self, task_id: str) -> bool:
        """Return whether a whole turn must leave later prompts."""
        known = self._earlier.get(task_id)
        return task_id in self._replaced or (known is not None and known.is_withheld)

    def has_retracted(self, task_id: str, text: str) -> bool:
        """Return whether a turn's answer lacks a text that its model has written."""
        known = self._earlier.get(task_id)
        if known is None or any((one.kind, one.name) == ("data", "omitted") for one in known.parts):
            return False
        return _letters(text) not in _letters(text_of(known.parts))

    def may_lack_owners(self, owners: Iterable[str]) -> bool:
        """Return whether a removed turn is older than all the noted owners."""
        return any(self.has_removed(one.task_id) for one in self._up_to(owners))

    def with_owners(self, entries: Sequence[Stored]) -> list[str]:
        """Return the owner of each entry. Older entries name none, so those before the first
        owner are matched with the turns by their questions, newest first."""
        owners = [one.owner for one in entries]
        noted = {one.owner for one in entries if one.question is not None}
        turns = [one for one in self._up_to(owners) if one.task_id not in noted]
        end = next((number for number, owner in enumerate(owners) if owner), len(owners))
        for start in reversed(range(end)):
            if (question := entries[start].question) is None:
                continue
            for number in reversed(range(len(turns))):
                if turns[number].text[:REPLACED_CHARS] == question[:REPLACED_CHARS]:
                    owners[start:end] = [turns[number].task_id] * (end - start)
                    del turns[number:]
                    break
            end = start
        return owners

    def _up_to(self, owners: Iterable[str]) -> list[Exchange]:
        oldest = min(map(position, filter(None, owners)), default=None)
        turns = self._earlier | self._replaced
        names = [one for one in turns if oldest is None or position(one) <= oldest]
        return [turns[one] for one in sorted(names, key=position)]


def _letters(text: str) -> str:
    return "".join(text.split())
