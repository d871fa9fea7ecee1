"""What the protocols share.

A response sends the difference between consecutive states of a turn. If a state does not extend
the previous one, as after a worker's crash, it erases the answer and sends it again."""

from __future__ import annotations

import json
import re
from abc import ABC, abstractmethod
from base64 import b64decode
from collections.abc import Container, Iterable, Iterator, Mapping, Sequence
from itertools import zip_longest
from typing import Annotated, Any, ClassVar, Final, NamedTuple

from pydantic import Field

from coord.client.serializer.surrogates import well_formed_json
from coord.integrations.chat.attachments import Upload
from coord.integrations.chat.conversation import Decision
from coord.integrations.chat.parts import ChatError, Exchange, Part
from coord.integrations.chat.posting import Message
from coord.integrations.chat.protocols.scanning import Wire

Event = dict[str, Any]
Reason = Annotated[str, Field(max_length=1_000)]

_FAILED: Final = "The assistant could not finish this answer."
_STREAMED: Final = ("text", "reasoning")
_RESULT_CHARS: Final = 20_000  # of a browser's result are read, which is more than is accepted
_DATA_URL: Final = re.compile(r"data:[^,]{0,200};base64,")
_OWN_URL: Final = re.compile(r"/(?:vercel|ag-ui)/[^/]+/files/([\w-]+)$")
_encode: Final = json.JSONEncoder(separators=(",", ":")).encode


def upload(encoded: str, name: Any) -> Upload:
    """Return a file from its base64. The data decides its type, whatever the request says."""
    try:
        return Upload("", b64decode(encoded, validate=True), name if isinstance(name, str) else "")
    except ValueError:
        raise ChatError(400, "An attachment is not valid base64.") from None


def file_at(url: str, name: Any) -> Upload | str:
    """Return the file in a data URL, or the ID in the URL of a stored one. Nothing is fetched."""
    if match := _DATA_URL.match(url):
        return upload(url[match.end() :], name)
    if match := _OWN_URL.search(url[-1_000:]):
        return match[1]
    raise ChatError(400, "An attachment cannot be a link. Send it as a data: URL in base64.")


class Result(NamedTuple):
    """The outcome of a tool that ran in the browser: its output, or its error."""

    has_succeeded: bool
    text: str

    @classmethod
    def of(cls, has_succeeded: bool, text: str) -> Result:
        return cls(has_succeeded, well_formed_json(text[:_RESULT_CHARS].encode()).decode())


class Post(NamedTuple):
    """All that is taken from a request, apart from the user's last message."""

    conversation: str
    decisions: Sequence[Decision] = ()
    results: Mapping[str, Result] = {}  # by the IDs of the calls
    replies_to: str = ""  # the task ID of the turn that these are for, if the request names it
    is_page_load: bool = False  # an earlier failure is not an error of this request
    may_be_retry: bool = False  # the client has no other way to ask for one
    unfinished: Container[str] | None = ()  # answers that it holds in part; None: those that run
    run_id: str = ""
    held: Sequence[tuple[str, str]] = ()  # the IDs and roles of its last messages
    answered: str | None = None  # the last turn whose end it has seen; None if it keeps no state


class Protocol(ABC):
    """Writes one response. A file's URL is its ID appended to `files_url`."""

    path: ClassVar[str]
    id_field: ClassVar[str]  # where a request names its conversation
    request: ClassVar[type[Wire]]
    resent_turns: ClassVar[int] = 0  # how many earlier turns a response repeats
    headers: ClassVar[Mapping[str, str]] = {}
    trailer: ClassVar[str] = ""

    def __init__(self, post: Post, files_url: str) -> None:
        self._post, self._files_url = post, files_url
        self._earlier: Sequence[Exchange] = ()
        self._turn: Exchange | None = None
        self._sent: Sequence[Part] = ()
        self._had_failed = False

    @staticmethod
    @abstractmethod
    def parse(conversation: str, request: Any) -> tuple[Post, Message | None]:
        """Interpret an instance of `request`. Raises ChatError."""

    @staticmethod
    @abstractmethod
    def messages(turns: Iterable[Exchange], files_url: str) -> list[Event]:
        """Return the messages that a client has after streaming these turns."""

    def asks_again(self, message_id: str, turns: Sequence[Exchange]) -> bool:
        """Return whether the client wants another answer, although its request does not say so."""
        last = [(one.message_id, one.status) for one in turns[-1:]]
        return self._post.may_be_retry and last == [(message_id, "failed")]

    def start(self) -> str:
        return _lines(self._start())

    def lacks(self, earlier: Exchange) -> bool:
        """Return whether this response must also complete the answer of an earlier turn."""
        return False

    def select(self, earlier: Sequence[Exchange], turn: Exchange | None) -> str:
        """Choose the turn that `update` sends, from its beginning."""
        events = [*self._close()]
        self._earlier, self._sent = earlier, ()
        self._had_failed = turn is not None and turn.status == "failed"
        self._turn = turn and turn._replace(status="running", parts=())
        return _lines([*events, *self._erase()])

    def update(self, turn: Exchange) -> str:
        events: list[Event] = []
        turn = turn._replace(parts=shown(turn))
        if len(turn.parts) < len(self._sent) or not all(
            map(_extends, self._sent, turn.parts, strict=False)
        ):
            events += [*self._close(), *self._erase()]
            self._sent = ()
        for old, new in zip_longest(self._sent, turn.parts):
            if old != new:
                events += self._change(old, new)
        self._turn, self._sent = turn, turn.parts
        return _lines(events)

    def end(self, error: str = "") -> str:
        is_known = self._had_failed and self._post.is_page_load  # an error would lock the page
        if self._turn is not None and self._turn.status == "failed" and not is_known:
            error = error or _FAILED
        return _lines([*self._close(), *self._finish(error)]) + self.trailer

    def _close(self) -> Iterator[Event]:
        for part in self._sent:
            if part.kind in _STREAMED and not part.has_ended:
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


def shown(turn: Exchange) -> tuple[Part, ...]:
    """A page runs a tool that it sees without a result, so it sees one only while it is asked."""
    return tuple(one for one in turn.parts if not (one.in_browser and one.state == "running"))


def _extends(old: Part, new: Part) -> bool:
    if (old.id, old.kind, old.in_browser) != (new.id, new.kind, new.in_browser):
        return False
    if old.name != new.name and old.kind not in _STREAMED:  # a client gets no name for text
        return False
    if old.has_ended:
        return old.kind == "data" or old == new
    return bool(
        new.value.startswith(old.value) if old.kind in _STREAMED else old.value == new.value
    )


def _lines(events: Iterable[Event]) -> str:
    return "".join([f"data: {_encode(one)}\n\n" for one in events])
