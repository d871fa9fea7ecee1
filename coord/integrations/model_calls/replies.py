"""Reads the usage in the body of a model's response as it arrives, in bounded memory."""

from __future__ import annotations

import json
import re
from contextlib import suppress
from typing import Any, Final

from coord.integrations.model_calls.tokens import TOOL_ITEMS, billed_grounding, field, in_snake_case

# Of a larger event or body, such as one with images, only the beginning and the end are kept.
_MAX_BYTES: Final = 4 << 20
_EDGE_BYTES: Final = 128 << 10
_MAX_TOOL_CALLS: Final = 1_000

# Most events of a stream carry only text. They have none of these, and are not parsed.
_NOTABLE: Final = re.compile(
    rb'"(?:(?:usage|usageMetadata|error|groundingMetadata)":\s*\{'
    rb'|(?:finish_reason|finishReason)":\s*"|(?:error|message_stop)"'
    rb'|(?:web_search|file_search|image_generation|code_interpreter)_call")'
)
_EVENT: Final = re.compile(rb".*?(?:\n\r?\n|\Z)", re.DOTALL)
_BARE_ERROR: Final = re.compile(rb'\s*\{\s*"error"')  # Gemini sends one without "data:"
# The header of an error in Bedrock's binary streams. JSON cannot contain its control characters.
_BEDROCK_ERROR: Final = re.compile(rb"\x0f:exception-type\x07\x00.(\w+Exception)", re.DOTALL)
_KEPT_FIELD: Final = re.compile(r'"(usage|usageMetadata|model|modelVersion|service_tier)":\s*')
_LAST_EVENTS: Final = (
    "message_stop",
    "response.completed",
    "response.failed",
    "response.incomplete",
    "interaction.completed",
    "image_generation.completed",
    "image_edit.completed",
    "transcript.text.done",
    "speech.audio.done",
)


class Reply:
    """`summary` has the fields of the response that decide its price, as a client's response has
    them. With `hides_usage`, the event that has only the usage is removed from a stream."""

    def __init__(self, *, is_stream: bool, hides_usage: bool = False) -> None:
        self.is_stream = is_stream
        self.summary: dict[str, Any] = {}
        self.events = 0
        self.error: object = None  # that of an event
        self.has_final_usage = False  # as opposed to none, or a running total
        self.has_ended = False  # nothing that follows can change the price
        self._hides_usage = hides_usage and is_stream
        self.has_finish_reason = False
        self._buffer = bytearray()
        self._is_at_finish = False  # the latest event has a finish reason
        self._held = b""
        self._is_cut = False

    def feed(self, data: bytes) -> bytes:
        """Read the next bytes of the body, and return those that the client should get."""
        buffer = self._buffer
        if self.is_stream and not buffer and data.endswith((b"\n\n", b"\n\r\n")):
            return self._read_events(data)
        searched = max(0, len(buffer) - 2)
        buffer += data
        if found := _BEDROCK_ERROR.search(buffer, max(0, searched - 100)):
            self.error, self.events = {"type": found[1].decode()}, buffer.count(b":event-type")
            self.is_stream = self.has_ended = True
            return data
        end = self._end_of_events(searched) if self.is_stream else 0
        if end:
            events = bytes(buffer[:end])
            del buffer[:end]
            kept = self._read_events(events)
            data = kept if self._hides_usage else data
        elif self._hides_usage:
            data = b""  # until its event is complete
        if self.is_stream and _BARE_ERROR.match(buffer):
            self._read(bytes(buffer))
        if len(buffer) > _MAX_BYTES:
            if self._hides_usage:
                data, self._hides_usage = data + buffer, False
            del buffer[_EDGE_BYTES:-_EDGE_BYTES]
            self._is_cut = True
        return data

    def finish(self) -> bytes:
        """Note that the whole body has arrived, and return the bytes that were held back."""
        rest, self._buffer = bytes(self._buffer), bytearray()
        if self.is_stream:
            rest = self._read_events(rest) + self._held
        else:
            self._read(rest)
        self._end(is_whole=self.error is None and (self.has_finish_reason or not self.is_stream))
        return rest if self._hides_usage else b""

    def _end(self, *, is_whole: bool) -> None:
        self.has_ended = True
        self.has_final_usage |= is_whole and "usage" in self.summary

    def _end_of_events(self, start: int) -> int:
        ends = [(self._buffer.rfind(one, start), len(one)) for one in (b"\n\n", b"\n\r\n")]
        return max((at + length for at, length in ends if at >= 0), default=0)

    def _read_events(self, events: bytes) -> bytes:
        held, self._held, self._is_at_finish = self._held, b"", False
        if _NOTABLE.search(events) is None and b"[DONE]" not in events:
            self.events += events.count(b"data:")
            self._is_cut = False
            return held + events
        kept = b"".join(one for one in _EVENT.findall(events) if self._read_event(one))
        if not self._hides_usage:
            return held + events
        if self._is_at_finish and not self.has_ended:
            # An application may stop reading at the finish reason, and the usage comes next.
            self._held = kept
            return held
        return held + kept

    def _read_event(self, event: bytes) -> bool:
        """Return False for an event that has only the usage."""
        lines = [one[len("data:") :] for one in event.splitlines() if one.startswith(b"data:")]
        data = event if _BARE_ERROR.match(event) else b"\n".join(lines).strip()
        if data == b"[DONE]":
            self._end(is_whole=self.error is None)
            return True
        is_only_usage = _NOTABLE.search(data) is not None and self._read(data)
        self.events += bool(data) and self.error is None
        self._is_cut = False
        return not is_only_usage

    def _read(self, data: bytes) -> bool:
        """Read a response or an event, and return whether it has only the usage."""
        try:
            value = _fields_at_edges(data) if self._is_cut else json.loads(data)
            self.has_finish_reason |= self._is_cut  # only a stream's last event is large with usage
            return self._note(value)
        except ValueError, TypeError, AttributeError, RecursionError:
            return False  # the client reports a malformed body

    def _note(self, event: dict[str, Any]) -> bool:
        kind = event.get("type") or event.get("event_type")
        wrapped = (event.get(name) for name in ("response", "message", "interaction"))
        body = next((one for one in wrapped if isinstance(one, dict)), event)
        self._note_fields(body)
        if kind == "response.output_item.done":
            self._note_tools([*self.summary.get("output", ()), event.get("item")])
        elif body.get("output"):
            self._note_tools(body["output"])
        choices = body.get("choices") or body.get("candidates") or ()
        self._is_at_finish = any(
            (
                field(event.get("delta"), "stop_reason"),
                field(body.get("promptFeedback"), "blockReason"),
                *(one.get("finish_reason") or one.get("finishReason") for one in choices),
            )
        )
        self.has_finish_reason |= self._is_at_finish
        for one in choices:
            if "groundingMetadata" in one and (grounding := billed_grounding(one)):
                (kept,) = self.summary.setdefault("candidates", [{"grounding_metadata": {}}])
                kept["grounding_metadata"] |= grounding
        has_usage = bool(body.get("usage") or body.get("usageMetadata"))
        self.has_final_usage |= has_usage and self.has_finish_reason
        is_only_usage = has_usage and body.get("choices") == []
        self.error = self.error or body.get("error") or (event if kind == "error" else None)
        if kind in _LAST_EVENTS or (is_only_usage and self.has_finish_reason):
            self._end(is_whole=True)
        elif self.error is not None:
            self._end(is_whole=has_usage)
        return is_only_usage

    def _note_fields(self, body: dict[str, Any]) -> None:
        if model := body.get("model") or body.get("modelVersion"):
            self.summary["model"] = model
        for name in "id", "service_tier", "serviceTier":
            if body.get(name):
                self.summary[name] = body[name]
        if usage := body.get("usage") or in_snake_case(body.get("usageMetadata")):
            # Each report is a running total, and Anthropic's last one may leave out the input.
            earlier = self.summary.get("usage", {})
            given = {name: one for name, one in usage.items() if one or name not in earlier}
            self.summary["usage"] = dict(list({**earlier, **given}.items())[:100])

    def _note_tools(self, items: list[Any]) -> None:
        self.summary["output"] = [
            {
                "type": one["type"],
                "status": one.get("status"),
                "action": {"type": field(one.get("action"), "type")},
            }
            for one in items
            if field(one, "type") in TOOL_ITEMS
        ][:_MAX_TOOL_CALLS]


def _fields_at_edges(data: bytes) -> dict[str, Any]:
    """Return the fields that decide the price, from JSON whose middle is missing."""
    text, decoder = data.decode(errors="replace"), json.JSONDecoder()
    fields: dict[str, Any] = {}
    for found in _KEPT_FIELD.finditer(text):
        if found[1] == "model" and "model" in fields:
            continue  # a later one belongs to a tool
        with suppress(ValueError):
            fields[found[1]] = decoder.raw_decode(text, found.end())[0]
    return fields
