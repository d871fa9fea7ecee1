"""Numbers, times and stored values as the dashboard shows them. Templates use these as filters."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from datetime import UTC, datetime
from typing import Final, NamedTuple

from markupsafe import Markup, escape

from coord.common.escapes import escape_line, escape_text, json_text

MAX_SHOWN_BYTES: Final = 32 * 1024
_MAX_HEX_BYTES: Final = 512
_MAX_INDENT: Final = 20
_LAST_MS: Final = 253_402_300_799_000  # the end of the year 9999
_UNITS: Final = (("d", 86_400), ("h", 3_600), ("min", 60), ("s", 1))
_JSON_TOKEN: Final = re.compile(r'"(?:[^"\\]|\\.)*"(\s*:)?|\[\s*\]|\{\s*\}|[][{},]|[^][{},\s]+')
_TONES: Final = {
    "ok": "completed done healthy closed leader approved compensated",
    "run": "running claimed open compensating",
    "wait": "ready scheduled suspended waiting paused queued cancelling draining half_open",
    "bad": "dead failed timed_out compensation_failed rejected lost unreachable",
}
_TONE_OF: Final = {state: tone for tone, states in _TONES.items() for state in states.split()}


def tone(state: object) -> str:
    """Return the colour of a state: ok, run, wait, bad or idle."""
    return _TONE_OF.get(str(state), "idle")


def state_name(state: object) -> str:
    """Return a state in the words of the dashboard."""
    return "running" if str(state) == "claimed" else str(state).replace("_", " ")


def number(value: float) -> str:
    """Return a number with thousands separators."""
    return f"{value:,}" if isinstance(value, int) else f"{value:,.1f}".removesuffix(".0")


def counted(count: int, noun: str) -> str:
    """Return a count with its noun: "1 task", "2,000 tasks"."""
    return f"{count:,} {noun}{'' if count == 1 else 's'}"


def duration(ms: float) -> str:
    """Return a duration in at most two units: "250 ms", "4.2 s", "3 min 5 s"."""
    ms = max(0, round(ms))
    if ms < 1_000:
        return f"{ms} ms"
    if ms < 10_000:
        return f"{ms // 100 / 10:g} s"
    seconds, parts = ms // 1_000, list[str]()
    for unit, length in _UNITS:
        count, seconds = divmod(seconds, length)
        if count or parts:
            parts.append(f"{count:,} {unit}" if count else "")
    return " ".join(parts[:2]).strip()


def relative(unix_ms: int, now_ms: int) -> str:
    """Return how long ago a time was, or how far ahead it is, in one unit."""
    seconds = abs(now_ms - unix_ms) // 1_000
    if seconds < 2:
        return "just now"
    amount = next(f"{seconds // size:,} {unit}" for unit, size in _UNITS if seconds >= size)
    return f"{amount} ago" if unix_ms < now_ms else f"in {amount}"


def iso(unix_ms: int) -> str:
    """Return a time in ISO 8601, in UTC."""
    moment = datetime.fromtimestamp(min(unix_ms, _LAST_MS) / 1_000, UTC)
    return moment.isoformat(timespec="milliseconds").replace("+00:00", "Z")


def size(count: float) -> str:
    """Return a number of bytes in binary units."""
    for unit in ("B", "KiB", "MiB", "GiB"):
        if count < 1_024:
            return f"{number(count)} {unit}"
        count /= 1_024
    return f"{number(count)} TiB"


def gist(value: bytes | str, width: int = 120) -> str:
    """Return the beginning of a value as one line."""
    text = value[: 4 * width] if isinstance(value, str) else _text_of(value, 4 * width)
    if text is None:
        return f"{size(len(value))} of binary data"
    line = escape_line(" ".join(text.split()))
    return f"{line[: width - 1]}…" if len(line) > width or len(value) > 4 * width else line


class Shown(NamedTuple):
    """A stored value as HTML. `kind` is JSON, text or binary, and `cut` is true if it is longer."""

    html: Markup
    kind: str
    cut: bool


def shown(value: bytes | str) -> Shown:
    """Return a value as indented JSON, as text, or in hexadecimal."""
    data = value.encode(errors="backslashreplace") if isinstance(value, str) else value
    text = _text_of(data, MAX_SHOWN_BYTES)
    if text is None:
        return Shown(escape(data[:_MAX_HEX_BYTES].hex(" ")), "binary", len(data) > _MAX_HEX_BYTES)
    cut = len(data) > MAX_SHOWN_BYTES
    if cut or not _is_json(text):
        return Shown(escape(escape_text(text.replace("\r\n", "\n"))), "text", cut)
    return Shown(Markup("".join(_indented(text))), "JSON", cut=False)


def _text_of(data: bytes, most: int) -> str | None:
    """Decode the first bytes of a value. Return None if they are not UTF-8."""
    try:
        return data[:most].decode()
    except UnicodeDecodeError as error:
        split_character = len(data) > most and error.reason == "unexpected end of data"
        return data[: error.start].decode() if split_character else None


def _is_json(text: str) -> bool:
    try:
        json.loads(text)
    except ValueError, RecursionError:
        return False
    return True


def _indented(text: str) -> Iterator[str]:
    """Yield valid JSON as HTML. It works on tokens, because parsing and dumping would round
    numbers and drop duplicate keys."""
    depth = 0
    for found in _JSON_TOKEN.finditer(text):
        token = found[0]
        depth += (token in {"[", "{"}) - (token in {"]", "}"})
        line_break = "\n" + "  " * min(depth, _MAX_INDENT)
        if token in {"[", "{", ","}:
            yield token + line_break
        elif token in {"]", "}"}:
            yield line_break + token
        elif token[0] == '"':
            string = escape(json_text(json.loads(token.removesuffix(found[1] or ""))))
            yield f"<b>{string}</b>: " if found[1] else f"<i>{string}</i>"
        else:
            yield escape("".join(token.split()))
