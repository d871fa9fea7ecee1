"""Text from users must not control a terminal: it is shown with its control characters escaped."""

from __future__ import annotations

import re
from typing import Any, Final

from coord.common import exact_json

# C1 controls and DEL, line separators, marks and overrides of the writing direction, and the
# surrogates that no encoding accepts. JSON escapes the C0 controls by itself.
_BEYOND_C0: Final = "\x7f-\x9f\u061c\u200e\u200f\u2028-\u202e\u2066-\u2069\ud800-\udfff"
_IN_JSON: Final = re.compile(f"[{_BEYOND_C0}]")
_IN_LINE: Final = re.compile(f"[\x00-\x1f{_BEYOND_C0}]")
_IN_TEXT: Final = re.compile(f"[\x00-\x08\x0b-\x1f{_BEYOND_C0}]")


def escape_line(text: str) -> str:
    """Return text as one line, with Python's escapes in place of control characters."""
    return _IN_LINE.sub(_python_escape, text)


def escape_text(text: str) -> str:
    """Like `escape_line`, but keep line feeds and tabs."""
    return _IN_TEXT.sub(_python_escape, text)


def json_text(value: Any, indent: int | None = None) -> str:
    """Return JSON that parses to the same value. Letters of all scripts stay readable."""
    text = exact_json.dumps(value, indent=indent, ensure_ascii=False)
    return _IN_JSON.sub(lambda found: f"\\u{ord(found[0]):04x}", text)


def _python_escape(found: re.Match[str]) -> str:
    return found[0].encode("unicode_escape").decode()
