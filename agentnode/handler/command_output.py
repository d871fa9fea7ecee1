"""The output of `ctx.exec`. Each stream is whole, or reading it raises an error.

A stream that was cut or masked is stored with a first line that says so. Unlike another field, that
leaves the stored form of a whole result and the fingerprint of its type as journals have them."""

from __future__ import annotations

from typing import Any, Final

from agentnode.base.masking import PUBLIC_VARIABLE, Masks
from agentnode.base.work.commands import Output
from agentnode.errors import PermanentError

_NOTICE: Final = "[COORD_INCOMPLETE_OUTPUT:"  # a code in stored data, followed by the reason


def stream_text(
    output: Output, masks: Masks, *, last_chars: int = 0, is_spared: bool = False
) -> str:
    """Return a stream in its stored form, or only its `last_chars`. A spared run cannot be changed
    to read an excerpt, so it gets no notice."""
    text, reasons = str(output), []
    if names := masks.names_in(text):
        text = masks.apply(text)
        reasons.append(f"the value of {', '.join(names)} in it was masked")
    if output.omitted:
        head, gap, tail = output.parts()
        text = gap.join(masks.around_gap(head, tail))
    if 0 < last_chars < len(text):
        text = text[-last_chars:]
        reasons.append(f"an exception keeps only its last {last_chars:,} characters")
    elif output.omitted:
        reasons.append(f"it has {output.total:,} bytes, of which the middle was dropped")
    return f"{_NOTICE} {' and '.join(reasons)}]\n{text}" if reasons and not is_spared else text


def _split(stored: Any) -> tuple[str, Any]:
    """Return why a stream is incomplete, or "", and its text."""
    if not (isinstance(stored, str) and stored.startswith(_NOTICE)):
        return "", stored
    reason, _, text = stored.removeprefix(_NOTICE).partition("]\n")
    return reason.strip(), text


def excerpt(owner: object, attribute: str) -> str:
    """Return what was kept of the stream in a `WholeStream`."""
    return str(_split(vars(owner).get(attribute))[1] or "")


class WholeStream:
    """An attribute with a stream, which can be read only if that is whole."""

    def __set_name__(self, kind: object, name: str) -> None:
        self._attribute, self._stream = name, "stdout" if name == "output" else name

    def __set__(self, owner: object, value: object) -> None:
        vars(owner)[self._attribute] = value

    def __get__(self, owner: object, kind: object = None) -> Any:
        if owner is None:
            raise AttributeError(self._attribute)  # a dataclass would take it for a default
        reason, text = _split(vars(owner).get(self._attribute))
        if reason:
            raise PermanentError(
                f"the command's {self._stream} is incomplete, because {reason}. Read"
                f" `{self._stream}_excerpt` if that is enough, as for a log. Otherwise redirect the"
                " output to a file, and read that in a step. If a masked variable is no secret,"
                f" add its name to {PUBLIC_VARIABLE} on the workers"
            )
        return text
