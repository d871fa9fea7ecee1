"""Turns the output of one task into parts. This does no I/O."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Protocol

from agentnode.replay.chat import MARKER
from coord.integrations.chat.parts import Part


class Source(Protocol):
    """Output that appears within that of another task."""

    def parts(self) -> Iterator[Part]: ...


class _Text(list[str]):
    def joined(self) -> str:
        self[:] = ["".join(self)]
        return self[0]


class Fold:
    """The parts of one task so far. A part's ID follows from its position."""

    def __init__(self, task_id: str) -> None:
        self.task_id = task_id
        self._items: dict[str, Part | _Text | Source] = {}
        self._count = 0
        self._ids: dict[str, str] = {}  # by the keys that markers use
        self._calls: set[str] = set()  # tool parts that are more than a request for approval
        self._text: _Text | None = None  # where plain text goes
        self._drafts: set[str] = set()  # keys of text that is not confirmed yet

    def parts(self) -> Iterator[Part]:
        drafts = {self._ids[key] for key in self._drafts}
        for name, item in self._items.items():
            if isinstance(item, _Text):
                may_grow = item is self._text or name in drafts
                yield Part(name, "text", item.joined(), "", "running" if may_grow else "done")
            elif isinstance(item, Part):
                yield item
            else:
                yield from item.parts()

    def add(self, item: Part | _Text | Source, key: str = "") -> str:
        """Append an item, and return its ID."""
        self._count += 1
        name = self._ids[key] = f"{self.task_id}-{self._count}"
        self._items[name] = item._replace(id=name) if isinstance(item, Part) else item
        self._text = None
        return name

    def take(self, chunk: Any) -> None:
        """Add a chunk of output. Bytes have no place in a chat."""
        if isinstance(chunk, str):
            if self._text is not None:
                self._text.append(chunk)
            elif chunk:
                self.add(text := _Text([chunk]))
                self._text = text
        elif isinstance(chunk, dict) and MARKER in chunk:
            self._take_marker(chunk)
        elif not isinstance(chunk, bytes):
            self.add(Part("", "data", chunk, "output"))

    def _take_marker(self, marker: dict[str, Any]) -> None:
        match marker[MARKER], marker:
            case "call", {"key": str(key), "name": str(name), "input": value}:
                if key not in self._ids:
                    self._calls.add(self.add(Part("", "tool", value, name, "running"), key))
            case "result", {"key": str(key), "output": output, "failed": failed}:
                if (part := self._part(key)) is not None and not part.has_ended:
                    self._change(part, state="failed" if failed else "done", output=output)
            case "decision", {"signal": str(key), "approved": approved, "reason": reason}:
                self._decide(key, approved, reason)
            case "draft", {"key": str(key), "text": str(text)}:
                if key not in self._ids:
                    self.add(_Text(), key)
                    self._drafts.add(key)
                if key in self._drafts and isinstance(draft := self._items[self._ids[key]], _Text):
                    draft.append(text)
            case "confirm", {"key": str(key)}:
                self._drafts.discard(key)
            case "retract", {"key": str(key)} if key in self._drafts:
                self._drafts.remove(key)
                del self._items[self._ids.pop(key)]

    def ask_user(self, signal: str, content: Any, *, is_pending: bool) -> None:
        """Add a request for approval, on the tool call that has the same name and input, if any."""
        _, request, name = signal.split(":", 2)
        wanted = Part("", "tool", content, name, "running")
        for item in self._items.values():
            if isinstance(item, Part) and item._replace(id="") == wanted:
                self._ids[signal] = item.id
                break
        else:
            self.add(wanted, signal)
        self._change(
            wanted._replace(id=self._ids[signal]),
            approval=f"{self.task_id}:{request}:{name}",
            state="asking" if is_pending else "running",
        )

    def ask_staff(self, signal: str) -> None:
        """Add a request that the user cannot decide, without its content or the reason."""
        value = {"name": signal.split(":", 2)[2], "state": "requested"}
        self.add(Part("", "data", value, "approval"), signal)

    def _decide(self, signal: str, approved: bool, reason: str) -> None:
        if (part := self._part(signal)) is None:
            return
        if part.kind == "data":
            self._change(
                part, value={**part.value, "state": "approved" if approved else "rejected"}
            )
        elif not approved:
            self._change(part, state="denied", output=reason)
        elif part.id in self._calls:
            self._change(part, state="running")
        else:
            self._change(part, state="done", output={"approved": True})

    def _part(self, key: str) -> Part | None:
        item = self._items.get(self._ids.get(key, ""))
        return item if isinstance(item, Part) else None

    def _change(self, part: Part, **fields: Any) -> None:
        self._items[part.id] = part._replace(**fields)
