"""Names in the texts that every node must reproduce.

A text that is only shown quotes a name with `repr`, which keeps letters and escapes what is
invisible. But `repr` follows the Unicode version of the node's Python. So a text that is stored, or
that is part of a command's reply, quotes with `ascii`, and this module restores its letters."""

from __future__ import annotations

import re
from typing import Final

from coord.core.base.levels import READABLE_NAMES_LEVEL

_ESCAPE: Final = re.compile(r"\\(?:\\|(x[0-9a-f]{2}|u[0-9a-f]{4}|U00[01][0-9a-f]{5}))")
# Controls, marks of the writing direction, invisible characters and spaces, surrogates and private
# use. Stored texts depend on this set, so it must not change.
_KEPT_ESCAPED: Final = re.compile(
    "[\x00-\xa0\xad\u061c\u1680\u180e\u2000-\u200f\u2028-\u202f\u205f-\u206f\u3000"
    "\ud800-\uf8ff\ufeff\ufff0-\uffff\U000e0000-\U0010ffff]"
)


def with_letters(text: str) -> str:
    """Return a text whose names were quoted with `ascii`, with their visible characters restored.
    It must contain no unquoted text of a user, whose backslashes could look like escapes."""
    return _ESCAPE.sub(_restored, text)


def stored_text(level: int, text: str) -> str:
    """Return such a text in the form that the state stores at a feature level."""
    return with_letters(text) if level >= READABLE_NAMES_LEVEL else text


def _restored(found: re.Match[str]) -> str:
    code = int(found[1][1:], 16) if found[1] else 0
    return found[0] if code > 0x10FFFF or _KEPT_ESCAPED.match(chr(code)) else chr(code)
