"""Conditions on the labels of workers, as text:

    ssd                 the worker has this label
    gpu=a100            the label has this value
    zone!=eu            the label has another value, or the worker does not have it
    zone in (us, asia)  the label has one of these values
    version>=2.1        the label is at least this number or version

Labels and values with spaces, or with one of the characters " = ! < > ( ) and the comma, stand in
double quotes, as in JSON."""

from __future__ import annotations

import json
import re
from functools import lru_cache
from typing import Any, Final, NamedTuple, NoReturn

from coord.pb import scheduling_pb2 as pb

_WORD: Final = re.compile(r"""[^\s"=!<>(),]+""")
_TOKEN: Final = re.compile(rf"""\s*("(?:[^"\\]|\\.)*"|{_WORD.pattern}|!=|>=|[=(),]|\S|$)""")
_VERSION: Final = re.compile(r"v?[0-9]+(\.[0-9]+)*")
_COMPARISONS: Final[dict[str, int]] = {
    "=": pb.LABEL_OP_EQUAL,
    "!=": pb.LABEL_OP_NOT_EQUAL,
    ">=": pb.LABEL_OP_AT_LEAST,
}
_SIGNS: Final = {op: sign for sign, op in _COMPARISONS.items()}


@lru_cache(maxsize=1_024)
def requirement_of(text: str) -> pb.Requirement:
    """Return the message of a condition. It is shared, so it must not be changed. Raises a
    ValueError that names the place where the text is wrong."""
    reader = _Reader(text)
    label = reader.word("a label")
    token = reader.take()
    op: Any = _COMPARISONS.get(token.text)
    values: list[str] = []
    if op is not None:
        values = [reader.word("a value")]
        reader.end("the end, or quotes around the whole value")
        if token.text == ">=" and not _VERSION.fullmatch(values[0]):
            raise ValueError(
                f"the condition {text!r} can never match: >= must be followed by a number or a "
                f"version such as 2.1, not {values[0]!r}"
            )
    elif token.text == "in":
        op, values = pb.LABEL_OP_IN, reader.words_in_brackets()
        reader.end("the end")
    elif token.text:
        reader.refuse(token, "=, !=, >=, 'in' or the end")
    else:
        op = pb.LABEL_OP_EXISTS
    return pb.Requirement(label=label, op=op, values=values)


def text_of(requirement: pb.Requirement) -> str:
    """Return the condition as text. `requirement_of` makes the same message of it."""
    label = _quoted(requirement.label)
    values = ", ".join(_quoted(value) for value in requirement.values)
    if requirement.op == pb.LABEL_OP_EXISTS:
        return label
    if requirement.op == pb.LABEL_OP_IN:
        return f"{label} in ({values})"
    return f"{label}{_SIGNS.get(requirement.op, '?')}{values}"  # a newer node may know more


def _quoted(text: str) -> str:
    return text if _WORD.fullmatch(text) else json.dumps(text, ensure_ascii=False)


class _Token(NamedTuple):
    """A part of the text, and its place. The text is empty at the end."""

    text: str
    start: int


class _Reader:
    """The parts of a condition, one after the other."""

    def __init__(self, text: str) -> None:
        self._text = text
        self._place = 0

    def take(self) -> _Token:
        found = _TOKEN.match(self._text, self._place)
        assert found is not None  # it matches anything
        self._place = found.end()
        return _Token(found[1], found.start(1))

    def word(self, what: str) -> str:
        token = self.take()
        if _WORD.fullmatch(token.text):
            return token.text
        if len(token.text) < 2 or token.text[0] != '"':
            self.refuse(token, what)
        try:
            return str(json.loads(token.text))
        except ValueError:
            self.refuse(token, f"{what} as a quoted JSON string")

    def words_in_brackets(self) -> list[str]:
        """Read (a, b, ...)."""
        token = self.take()
        if token.text != "(":
            self.refuse(token, "'('")
        words: list[str] = []
        while token.text != ")":
            words.append(self.word("a value"))
            token = self.take()
            if token.text not in {",", ")"}:
                self.refuse(token, "',' or ')'")
        return words

    def end(self, what: str) -> None:
        token = self.take()
        if token.text:
            self.refuse(token, what)

    def refuse(self, token: _Token, what: str) -> NoReturn:
        place = f"at {self._text[token.start :]!r}" if token.text else "at the end"
        raise ValueError(f"the condition {self._text!r} is invalid {place}: expected {what}")
