"""Turns the output of one task into parts. This does no I/O.

A *draft* is output that may still be retracted. The marker `hold` begins one that takes in whatever
follows, and the marker `draft` adds text to one by its key. A draft is *guarded* if a check is yet
to accept it, so it is also retracted if its task ends first. But a finished message of a graph that
is stopped stays on the page, as `UNCHECKED` text. Tool calls are never retracted."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any, Final, Literal, Protocol

import pydantic_core

from agentnode.replay.calls.chat import MARKER
from coord.integrations.agent_steps import digest
from coord.integrations.chat.parts import UNCHECKED, UNDECIDED, WITHHELD, Part

BROWSER: Final = "$browser:"
"""Followed by a tool's name, this is the approval by which a task waits for the page to run it."""

_NOT_ACCEPTED: Final = "This message was not accepted, so the assistant will not see it again."

_Kind = Literal["text", "reasoning"]


class Source(Protocol):
    """Output that appears within that of another task."""

    def parts(self) -> Iterator[Part]: ...


class _Text(list[str]):
    def __init__(self, kind: _Kind) -> None:
        self.kind = kind

    def joined(self) -> str:
        self[:] = ["".join(self)]
        return self[0]


@dataclass
class _Draft:
    is_hold: bool = False
    is_guarded: bool = False
    is_finished: bool = False  # it is a whole message of a graph
    has_question: bool = False  # whether the check is about the user's message too
    graph: str = ""  # the run of a graph whose message this is
    items: list[str] = field(default_factory=list)
    texts: dict[str, _Text] = field(default_factory=dict)  # by kind


def browser_value(text: str) -> Any:
    """Return a browser tool's result. Anything but JSON data that can be stored stays text."""
    try:
        value = pydantic_core.from_json(text, allow_inf_nan=False)
        return pydantic_core.from_json(pydantic_core.to_json(value), allow_inf_nan=False)  # 1e999
    except ValueError:
        return text


class Fold:
    """The parts of one task so far. A part's ID follows from its position."""

    def __init__(self, task_id: str) -> None:
        self.task_id = task_id
        self._items: dict[str, Part | _Text | Source] = {}
        self._count = 0
        self._ids: dict[str, str] = {}  # by the keys that markers use
        self._calls: set[str] = set()  # tool parts that are more than a request for approval
        self._undecided: set[str] = set()  # tool parts whose approval has had no answer
        self._text: _Text | None = None  # where plain text goes
        self._open: dict[str, _Draft] = {}
        self._confirmed: dict[str, _Draft] = {}
        self._retracted: set[str] = set()  # IDs of items
        self._is_withheld = False

    def parts(self, *, is_final: bool = False, is_stopped: bool = False) -> Iterator[Part]:
        """With `is_final`, no more output will come. `is_stopped` means that it was cancelled."""
        lapsed = [one for one in self._open.values() if is_final and one.is_guarded]
        unchecked = {name for one in lapsed if is_stopped and one.is_finished for name in one.items}
        lapsed = [one for one in lapsed if not (is_stopped and one.is_finished)]
        retracted = self._retracted.union(*(one.items for one in lapsed))
        growing = {name for one in self._open.values() if not one.is_hold for name in one.items}
        if self._is_withheld or any(one.has_question for one in lapsed):
            yield Part(f"{self.task_id}-{WITHHELD}", "data", {"reason": _NOT_ACCEPTED}, WITHHELD)
        for name, item in self._items.items():
            if isinstance(item, _Text):
                if name not in retracted:
                    grows = item is self._text or name in growing
                    label = UNCHECKED if name in unchecked and item.kind == "text" else ""
                    yield Part(
                        name, item.kind, item.joined(), label, "running" if grows else "done"
                    )
                continue
            if is_final and name in self._undecided and isinstance(item, Part):
                yield item if item.has_ended else item.ended()._replace(output=UNDECIDED)
                continue
            for part in [item] if isinstance(item, Part) else item.parts():
                if name not in retracted or not _can_be_retracted(part):
                    yield part

    def add(self, item: Part | _Text | Source, key: str = "") -> str:
        """Append an item, and return its ID."""
        self._count += 1
        name = self._ids[key] = f"{self.task_id}-{self._count}"
        self._items[name] = item._replace(id=name) if isinstance(item, Part) else item
        self._text = None
        for draft in self._open.values():
            if draft.is_hold:
                draft.items.append(name)
        return name

    def take(self, chunk: Any) -> None:
        """Add a chunk of output. Bytes have no place in a chat."""
        if isinstance(chunk, str):
            self._write("text", chunk)
        elif isinstance(chunk, dict) and MARKER in chunk:
            self._take_marker(chunk)
        elif not isinstance(chunk, bytes):
            self.add(Part("", "data", chunk, "output"))

    def _write(self, kind: _Kind, text: str) -> None:
        if not text:
            return
        if self._text is None or self._text.kind != kind:
            self.add(new := _Text(kind))
            self._text = new
        self._text.append(text)

    def _take_marker(self, marker: dict[str, Any]) -> None:
        match marker[MARKER], marker:
            case "call", {"key": str(key), "name": str(name), "input": value}:
                if key not in self._ids:
                    call = Part(
                        "", "tool", value, name, "running", in_browser="in_browser" in marker
                    )
                    self._calls.add(self.add(call, key))
            case "result", {"key": str(key), "output": output, "failed": failed}:
                if (part := self._part(key)) is not None and not part.has_ended:
                    if part.in_browser and isinstance(output, str):
                        output = browser_value(output)
                    self._change(part, state="failed" if failed else "done", output=output)
            case "decision", {"signal": str(key), "approved": approved, "reason": reason}:
                self._decide(key, approved, reason)
            case (("draft" | "reasoning") as kind, {"key": str(key), "text": str(text)}):
                graph = marker.get("graph", "")
                self._write_draft(key, graph, "text" if kind == "draft" else "reasoning", text)
            case "reasoning", {"text": str(text)}:
                self._write("reasoning", text)
            case _:
                self._take_verdict(marker)

    # ---- drafts

    def _write_draft(self, key: str, graph: str, kind: _Kind, text: str) -> None:
        if key in self._confirmed:  # a restarted graph has sent it again
            return
        draft = self._open.setdefault(key, _Draft(graph=graph))
        if kind not in draft.texts:
            draft.texts[kind] = _Text(kind)
            draft.items.append(self.add(draft.texts[kind]))
        draft.texts[kind].append(text)

    def _take_verdict(self, marker: dict[str, Any]) -> None:
        match marker[MARKER], marker:
            case "hold", {"key": str(key), "guarded": bool(guarded), "question": bool(question)}:
                self._open[key] = _Draft(is_hold=True, is_guarded=guarded, has_question=question)
                self._text = None
            case "guard", {"key": str(key)} if key in self._open:
                self._open[key].is_guarded = True
            case "finish", {"key": str(key)} if key in self._open:
                self._open[key].is_finished = True
            case "confirm", {"key": str(key)}:
                self._confirm(key)
            case "retract", {"key": str(key)}:
                self._is_withheld |= marker.get("question") is True
                self._retract(key)
            case "state", {"graph": str(graph), "digests": dict(digests)}:
                self._compare(graph, digests)
            case "settle", {"graph": str(graph), "accepted": accepted}:
                for key, draft in list(self._open.items()):
                    if draft.graph == graph:
                        is_kept = accepted or not draft.is_guarded
                        (self._confirm if is_kept else self._retract)(key)

    def _confirm(self, key: str) -> None:
        if (draft := self._open.pop(key, None)) and not draft.is_hold:
            self._confirmed[key] = draft

    def _retract(self, key: str) -> None:
        if draft := self._open.pop(key, None) or self._confirmed.pop(key, None):
            self._retracted.update(draft.items)
            self._text = None

    def _compare(self, graph: str, digests: Mapping[str, str]) -> None:
        """Retract the messages of a graph that its state no longer has with the same text."""
        for key, draft in (self._open | self._confirmed).items():
            text = "".join(draft.texts.get("text", ()))
            if draft.graph == graph and digests.get(key) != digest(text):
                self._retract(key)

    # ---- approvals

    def ask_user(self, signal: str, content: Any, *, is_pending: bool) -> None:
        """Add a request for approval or for a browser's result, on its tool call, if any."""
        _, request, name = signal.split(":", 2)
        wanted = Part("", "tool", content, name.removeprefix(BROWSER), "running")
        in_browser = name.startswith(BROWSER)
        calls = [
            one
            for one in self._items.values()
            if isinstance(one, Part)
            and (one.kind, one.name, one.state) == ("tool", wanted.name, "running")
            # A browser tool may have needed an approval first.
            and (not one.approval or (in_browser and not one.in_browser))
        ]
        calls.sort(key=lambda one: not one.approval)
        found = [one for one in calls if one.value == content]
        if in_browser:  # the tool may have added default arguments to those of the model
            found += [one for one in calls if _is_subset(one.value, content)]
        self._ids[signal] = found[0].id if found else self.add(wanted)
        if not in_browser:
            self._undecided.add(self._ids[signal])
        self._change(
            wanted._replace(id=self._ids[signal]),
            approval=f"{self.task_id}:{request}:{name}",
            state="asking" if is_pending else "running",
            in_browser=in_browser,
        )

    def ask_staff(self, signal: str) -> None:
        """Add a request that the user cannot decide, without its content or the reason."""
        value = {"name": signal.split(":", 2)[2], "state": "requested"}
        self.add(Part("", "data", value, "approval"), signal)

    def _decide(self, signal: str, approved: bool, reason: str) -> None:
        if (part := self._part(signal)) is None:
            return
        self._undecided.discard(part.id)
        if part.kind == "data":
            self._change(
                part, value={**part.value, "state": "approved" if approved else "rejected"}
            )
        elif not approved:
            self._change(part, state="failed" if part.in_browser else "denied", output=reason)
        elif part.id in self._calls:
            self._change(part, state="running")
        elif part.in_browser:  # the next marker has the result
            self._change(part, state="running")
            self._ids[BROWSER + part.name] = part.id
        else:
            self._change(part, state="done", output={"approved": True})

    def _part(self, key: str) -> Part | None:
        item = self._items.get(self._ids.get(key, ""))
        return item if isinstance(item, Part) else None

    def _change(self, part: Part, **fields: Any) -> None:
        self._items[part.id] = part._replace(**fields)


def _can_be_retracted(part: Part) -> bool:
    return part.kind in ("text", "reasoning") or (part.kind, part.name) == ("data", "output")


def _is_subset(some: Any, whole: Any) -> bool:
    return isinstance(some, dict) and isinstance(whole, dict) and {**whole, **some} == whole
