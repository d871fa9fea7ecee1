"""How the words of a command line are divided between options and arguments.

Options may appear anywhere before `--`. A line that would probably be misread is refused:
one with an option among the arguments of a program that the command runs, or with an option's name
as the value of another."""

from __future__ import annotations

import re
from dataclasses import dataclass, field
from typing import Any, Final

from typer.core import TyperCommand

_NEGATIVE_NUMBER: Final = re.compile(r"-\.?\d[\d.,_]*(?:[eE][-+]?\d+)?")
_LONG_OPTION: Final = re.compile(r"--[a-z][\w-]*")
_PROGRAM: Final = "command"  # the name of the parameter that takes a program and its arguments
_KEY: Final = "coord.words"


@dataclass(slots=True)
class Words:
    """A command line. `places` has each option and `--`, with the number of arguments before it."""

    options: list[str] = field(default_factory=list)  # with their values
    arguments: list[str] = field(default_factory=list)
    places: list[tuple[str, int]] = field(default_factory=list)
    lacks_value: bool = False
    # Each option whose value is the name of another option, with that value.
    swallowed: list[tuple[str, str]] = field(default_factory=list)

    @property
    def separator_at(self) -> int:
        """The number of arguments before `--`, or 0 without one."""
        return dict(self.places).get("--", 0)


class WordsCommand(TyperCommand):
    """A command that keeps its `Words`. If it requires an argument, a negative number is an
    argument too. Otherwise, as in `list -1`, it is more likely meant as an option."""

    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:
        """Move the arguments after a `--` if the parser would mistake one for an option."""
        params = self.get_params(ctx)
        words = ctx.meta[_KEY] = _divide(args, params)
        for name, value in () if ctx.resilient_parsing else words.swallowed:
            remedy = f"if that is its value, write {name}{'=' * name.startswith('--')}{value}"
            ctx.fail(f"{name} needs a value before {value}; {remedy}")
        if any(one.required for one in params if one.param_type_name == "argument") and any(
            map(_NEGATIVE_NUMBER.fullmatch, words.arguments)
        ):
            args = [*words.options, *([] if words.lacks_value else ["--", *words.arguments])]
        return super().parse_args(ctx, args)


def words_of(ctx: Any) -> Words:
    """Return the command line of a `WordsCommand`."""
    words: Words = ctx.meta[_KEY]
    return words


def refuse_taken_options(ctx: Any, program: list[str] | None) -> None:
    """Refuse options among the last arguments, which are a program that would not get them."""
    if not program:
        return
    words = words_of(ctx)
    start = len(words.arguments) - len(program)
    taken = dict.fromkeys(name for name, before in words.places if before > start)
    if taken:
        ctx.fail(
            f"{ctx.command_path} would take {' and '.join(taken)} for itself, so"
            f" {program[0]!r} would not receive {'it' if len(taken) == 1 else 'them'}; put this"
            f" command's own options first, then --, then {program[0]!r} and its arguments"
        )


def dash_hint(ctx: Any, unknown_option: str) -> str:
    """Return how to pass an unknown option as an argument, if it may be meant as one."""
    names = [one.name for one in ctx.command.params if one.param_type_name == "argument"]
    if _PROGRAM in names:
        return "; if it belongs to the program to run, put -- before that program"
    if names and not _LONG_OPTION.fullmatch(unknown_option):
        return "; to pass an argument that starts with a dash, put the options first, then --"
    return ""


def _divide(args: list[str], params: list[Any]) -> Words:
    """Divide words as the parser does, except that a negative number is an argument."""
    options = [one for one in params if one.param_type_name == "option"]
    valued = {name for one in options if not (one.is_flag or one.count) for name in one.opts}
    long_names = {name for one in options for name in one.opts if name.startswith("--")}
    words, rest = Words(), iter(args)
    for word in rest:
        if word == "--":
            words.places.append((word, len(words.arguments)))
            words.arguments += rest
        elif word == "-" or not word.startswith("-") or _NEGATIVE_NUMBER.fullmatch(word):
            words.arguments.append(word)
        else:
            name, needs_value = _option_in(word, valued)
            value = next(rest, None) if needs_value else None
            if value is not None and value in long_names:  # as in `--payload $UNSET --wait`
                words.swallowed.append((name, value))
            words.places.append((name, len(words.arguments)))
            words.options += [word] if value is None else [word, value]
            words.lacks_value = needs_value and value is None
    return words


def _option_in(word: str, valued: set[str]) -> tuple[str, bool]:
    """Return an option without an attached value, and whether its value is the next word."""
    if word.startswith("--"):
        return word.partition("=")[0], word in valued
    for end, letter in enumerate(word[1:], 2):  # short options can be joined, as in -yq NAME
        if f"-{letter}" in valued:
            return word[:end], end == len(word)
    return word, False
