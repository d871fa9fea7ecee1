"""The text form of a principal in a log entry: `kind:name`.

Builds from before principals had a structure wrote two texts: "anonymous", and an empty text for
requests of the cluster itself. These keep their meaning and are still written. Those builds also
accept the new texts.
"""

from __future__ import annotations

from typing import Final

from coord.core.base.access import ANONYMOUS, INTERNAL, Principal

_SEPARATOR: Final = ":"
_TEXTS: Final = {ANONYMOUS: "anonymous", INTERNAL: ""}
_PRINCIPALS: Final = {text: principal for principal, text in _TEXTS.items()}


def principal_text(principal: Principal) -> str:
    """Return the text for the log. Raises ValueError for a kind that cannot be written as text."""
    if principal is ANONYMOUS:
        return "anonymous"
    text = _TEXTS.get(principal)
    if text is not None:
        return text
    kind, name = principal
    if not kind or _SEPARATOR in kind:
        raise ValueError(f"invalid principal kind {kind!r}: it must be a string without a colon")
    return f"{kind}{_SEPARATOR}{name}"


def principal_in(text: str) -> Principal:
    """Return the principal in a log entry. A text in any other form means an anonymous caller."""
    known = _PRINCIPALS.get(text)
    if known is not None:
        return known
    kind, separator, name = text.partition(_SEPARATOR)
    return Principal(kind, name) if separator and kind else ANONYMOUS
