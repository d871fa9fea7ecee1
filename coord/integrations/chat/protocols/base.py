"""What the protocols share.

A response sends the difference between consecutive states of a turn. If a state does not extend
the previous one, as after a worker's crash, it erases the answer and sends it again."""

from __future__ import annotations

import json
from abc import ABC, abstractmethod
from collections.abc import Container, Iterable, Iterator, Mapping, Sequence
from itertools import zip_longest
from typing import Annotated, Any, ClassVar, Final, NamedTuple

from pydantic import Field

from coord.integrations.chat.conversation import ChatError, Decision
from coord.integrations.chat.parts import Exchange, Part
from coord.integrations.chat.protocols.scanning import Wire

Event = dict[str, Any]
Reason = Annotated[str, Field(max_length=1_000)]

_FAILED: Final = "The assistant could not finish this answer."
_encode: Final = json.JSONEncoder(separators=(",", ":")).encode


class Content(Wire):
    type: str
    text: str = ""


def text_in(content: Sequence[Content]) -> str:
    if any(one.type != "text" for one in content):
        raise ChatError(400, "A message can contain only text. Remove its attachments.")
    return "\n\n".join(one.text for one in content)


class Post(NamedTuple):
    """All that is taken from a request: the user's last message, decisions, and the IDs of the
    messages that the client holds, and of the answers that it holds only in part."""

    conversation: str
    message_id: str | None = None
    text: str = ""
    decisions: Sequence[Decision] = ()
    is_regeneration: bool = False
    run_id: str = ""
    held: Sequence[str] = ()
    unfinished: Container[str] = ()


class Protocol(ABC):
    """Writes one response."""

    id_field: ClassVar[str]  # where a request names its conversation
    request: ClassVar[type[Wire]]
    headers: ClassVar[Mapping[str, str]] = {}
    trailer: ClassVar[str] = ""

    def __init__(self, post: Post) -> None:
        self._post = post
        self._earlier: Sequence[Exchange] = ()
        self._turn: Exchange | None = None
        self._sent: Sequence[Part] = ()

    @staticmethod
    @abstractmethod
    def parse(conversation: str, request: Any) -> Post:
        """Interpret an instance of `request`. Raises ChatError."""

    @staticmethod
    @abstractmethod
    def messages(turns: Iterable[Exchange]) -> list[Event]:
        """Return the messages that a client has after streaming these turns."""

    def start(self) -> str:
        return _lines(self._start())

    def lacks(self, earlier: Exchange) -> bool:
        """Return whether this response must also complete the answer of an earlier turn."""
        return False

    def select(self, earlier: Sequence[Exchange], turn: Exchange | None) -> str:
        """Choose the turn that `update` sends, from its beginning."""
        events = [*self._close()]
        self._earlier, self._sent = earlier, ()
        self._turn = turn and turn._replace(status="running", parts=())
        return _lines([*events, *self._erase()])

    def update(self, turn: Exchange) -> str:
        events: list[Event] = []
        if len(turn.parts) < len(self._sent) or not all(map(_extends, self._sent, turn.parts)):
            events += [*self._close(), *self._erase()]
            self._sent = ()
        for old, new in zip_longest(self._sent, turn.parts):
            if old != new:
                events += self._change(old, new)
        self._turn, self._sent = turn, turn.parts
        return _lines(events)

    def end(self, error: str = "") -> str:
        if self._turn is not None and self._turn.status == "failed":
            error = error or _FAILED
        return _lines([*self._close(), *self._finish(error)]) + self.trailer

    def _close(self) -> Iterator[Event]:
        for part in self._sent:
            if part.kind == "text" and not part.has_ended:
                yield from self._change(part, part.ended())

    def _start(self) -> Iterable[Event]:
        return ()

    @abstractmethod
    def _erase(self) -> Iterator[Event]:
        """Remove what the client has of this turn's answer."""

    @abstractmethod
    def _change(self, old: Part | None, new: Part) -> Iterator[Event]: ...

    @abstractmethod
    def _finish(self, error: str) -> Iterator[Event]: ...


def _extends(old: Part, new: Part) -> bool:
    if (old.id, old.kind, old.name) != (new.id, new.kind, new.name):
        return False
    if old.has_ended:
        return old.kind == "data" or old == new
    return bool(new.value.startswith(old.value) if old.kind == "text" else old.value == new.value)


def _lines(events: Iterable[Event]) -> str:
    return "".join([f"data: {_encode(one)}\n\n" for one in events])
