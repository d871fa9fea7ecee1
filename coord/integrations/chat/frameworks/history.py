"""Earlier turns, as a model can take them."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator

from coord.integrations.chat.parts import Exchange, Part


def for_model(turns: Iterable[Exchange]) -> Iterator[Exchange]:
    """Yield the turns with only their text and tool calls. Each call has a result, even in a turn
    that was stopped, and a name and arguments that providers accept."""
    for turn in turns:
        parts = [_call(one) if one.kind == "tool" else one for one in turn.parts]
        yield turn._replace(parts=tuple(one for one in parts if one.kind != "data"))


def _call(part: Part) -> Part:
    return part._replace(
        name=re.sub(r"[^A-Za-z0-9_-]", "_", part.name)[:64],
        value=part.value if isinstance(part.value, dict) else {"value": part.value},
    )
