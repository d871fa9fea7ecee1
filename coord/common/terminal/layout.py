"""Tables that fit. Nothing is cut in a pipe, and nothing breaks in a narrow terminal.

In a terminal, the columns that can wrap become narrower first. Then the columns that matter least
are left out, and a line below the table says so. A property that proposes a command is left for the
terminal to wrap, because a line break would end the command when it is pasted."""

from __future__ import annotations

import sys
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property

from rich.cells import cell_len
lazy from rich.console import Console
lazy from rich.text import Text

from coord.common.advice import has_command
from coord.common.escapes import escape_text
from coord.common.terminal.text import printable, printable_lines

GAP = "  "
# In a pipe, a longer cell does not widen its column: one large value must not pad every line.
PIPE_COLUMN = 60
LONGEST_CELL = 240  # in a terminal; a list is no place for a megabyte
NARROWEST_WRAP = 14


@dataclass(frozen=True, slots=True)
class Column:
    """A column. With a `rank` of 0 it is always shown; otherwise, a higher rank is left out sooner.
    The cells of a column that `wraps` may take several lines."""

    name: str
    rank: int = 0
    wraps: bool = False


class Lines(str):
    """A text that is shown with its line breaks."""

    __slots__ = ()


class Printer:
    """A printer of tables to standard output. Without a `width`, it uses that of the terminal, and
    has no limit in a pipe."""

    def __init__(self, styles: Mapping[str, str] | None = None, width: int | None = None) -> None:
        self._styles = styles or {}
        if width is None and sys.stdout is not None and sys.stdout.isatty():
            width = self.console.width
        self.width = width
        self.has_proposed = False  # whether a line has named a command

    @cached_property
    def console(self) -> Console:
        """The console, which output to a pipe does not need. It is slow to import."""
        return Console(highlight=False, markup=False, emoji=False)

    def line(self, text: str | Text) -> None:
        """Print one line, however long it is."""
        plain = escape_text(printable(text) if isinstance(text, str) else text.plain)
        self.has_proposed |= has_command(plain)
        if self.width is None:
            print(plain)  # noqa: T201
        elif isinstance(text, str):
            self.console.print(Text(plain), soft_wrap=True)
        else:
            shown = text if plain == text.plain else Text(plain, style=text.style)
            self.console.print(shown, soft_wrap=True)

    def table(
        self, columns: Sequence[Column | str], rows: Iterable[Sequence[object]], nothing: str = ""
    ) -> None:
        """Print a heading and a line for each row, or `nothing` if there is none."""
        cells = [[self._cell(value) for value in row] for row in rows]
        if not cells:
            self.line(nothing or "nothing")
            return
        heads = [one if isinstance(one, Column) else Column(one) for one in columns]
        kept, widths = _fit(heads, cells, self.width)
        self._row([heads[n].name.upper() for n in kept], widths, "bold")
        for row in cells:
            self._row([row[n] for n in kept], widths)
        left_out = [head.name for n, head in enumerate(heads) if n not in kept]
        if left_out:
            note = (
                f"(omitted to fit {self.width} columns: {', '.join(left_out)}; use -o json to see "
                "everything)"
            )
            self.line(Text(note, style="dim"))

    def facts(self, facts: Mapping[str, object]) -> None:
        """Print the properties of one thing, one below the other. Empty ones are left out."""
        shown = {name: value for name, value in facts.items() if value not in {"", None}}
        indent = max((cell_len(name) for name in shown), default=0)
        for name, value in shown.items():
            head = name.ljust(indent)
            for line in self._value_lines(value, indent):
                if isinstance(line, str):
                    self.line(f"{head}{GAP}{line}")
                else:
                    self.line(Text.assemble((head, "bold" if head.strip() else ""), GAP, line))
                head = " " * indent

    def _value_lines(self, value: object, indent: int) -> Sequence[str | Text]:
        if self.width is None:
            return printable_lines(value) if isinstance(value, Lines) else [_plain(value)]
        texts = (
            [Text(line) for line in printable_lines(value)]
            if isinstance(value, Lines)
            else [self._text(value)]
        )
        width = max(NARROWEST_WRAP, self.width - indent - len(GAP))
        return [
            line
            for text in texts
            for line in ([text] if has_command(text.plain) else self._wrapped(text, width))
        ]

    def _row(self, cells: Sequence[str], widths: Sequence[int], style: str = "") -> None:
        if self.width is None:  # a pipe needs no `Text`, which costs ten times as much
            pairs = zip(cells, widths, strict=True)
            self.line(GAP.join([one + " " * (n - cell_len(one)) for one, n in pairs]).rstrip())
            return
        wrapped = [
            self._wrapped(Text(cell, style=style or self._styles.get(cell, "")), width)
            for cell, width in zip(cells, widths, strict=True)
        ]
        for n in range(max(len(lines) for lines in wrapped)):
            parts = [lines[n] if n < len(lines) else Text("") for lines in wrapped]
            line = Text(GAP).join(
                [_padded(part, width) for part, width in zip(parts, widths, strict=True)]
            )
            line.rstrip()
            self.line(line)

    def _wrapped(self, text: Text, width: int) -> list[Text]:
        if text.cell_len <= width:
            return [text]
        lines = list(text.wrap(self.console, width, overflow="fold"))
        for line in lines:
            line.rstrip()
        return lines

    def _cell(self, value: object) -> str:
        text = _plain(value)
        if self.width is not None and len(text) > LONGEST_CELL:
            return f"{text[: LONGEST_CELL - 1]}…"
        return text

    def _text(self, value: object) -> Text:
        text = _plain(value)
        return Text(text, style=self._styles.get(text, ""))


def _plain(value: object) -> str:
    return "-" if value in {"", None} else printable(str(value))


def _fit(
    heads: Sequence[Column], cells: Sequence[Sequence[str]], width: int | None
) -> tuple[list[int], list[int]]:
    """Return the columns that are shown, and their widths."""
    natural = [
        max(cell_len(head.name), *(cell_len(row[n]) for row in cells))
        for n, head in enumerate(heads)
    ]
    kept = list(range(len(heads)))
    if width is None:
        return kept, [min(natural[n], PIPE_COLUMN) for n in kept]
    while True:
        floors = [_floor(heads[n], natural[n]) for n in kept]
        room = width - len(GAP) * (len(kept) - 1)
        droppable = [n for n in kept if heads[n].rank]
        if sum(floors) <= room or not droppable:
            return kept, _widened(floors, [natural[n] for n in kept], room)
        kept.remove(max(droppable, key=lambda n: (heads[n].rank, n)))


def _floor(head: Column, natural: int) -> int:
    """Return the smallest width of a column."""
    if not head.wraps:
        return natural
    return min(natural, max(cell_len(head.name), NARROWEST_WRAP))


def _widened(floors: Sequence[int], natural: Sequence[int], room: int) -> list[int]:
    """Give the rest of the room to the columns that are narrower than they would like to be."""
    widths = list(floors)
    left = room - sum(widths)
    while left > 0:
        wanting = [n for n, width in enumerate(widths) if width < natural[n]]
        if not wanting:
            break
        share = max(1, left // len(wanting))
        for n in wanting:
            more = min(share, natural[n] - widths[n], left)
            widths[n] += more
            left -= more
    return widths


def _padded(text: Text, width: int) -> Text:
    padded = text.copy()
    padded.append(" " * (width - text.cell_len))
    return padded
