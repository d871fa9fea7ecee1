"""The commands that messages propose, ready to paste into a shell.

Names come from users and from a run's input, so no message formats a command by itself:

    command_line("coord task signal", "t7", "order 17 paid")
    cited("coord task retry", "t7", ("--from", 3), ("--latest", True))

A placeholder such as VALUE is an ordinary argument. A command has no connection options, so the
reader adds the --namespace of the command that printed it."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

Option = tuple[str, str | int | None]
"""An option and its value. True gives the option alone, and False or None leaves it out."""

PLACEHOLDER: Final = "NAME"  # stands for an argument that cannot be pasted
MAX_WORD_CHARS: Final = 2_048  # with quotes and escapes; a terminal may cut a line at 4,096

_PLAIN: Final = frozenset(
    "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-./:@%+=,"
)


class Quoted(str):
    """An argument that is shown in quotes even if the shell does not need them."""

    __slots__ = ()


def command_line(
    program: str, *arguments: str | int | Option, environment: Mapping[str, str] | None = None
) -> str:
    """Return a command that passes each argument unchanged, as one line without backticks.

    `program` is constant text, such as "coord task retry", or "" for options to add to a command.
    An argument that is no `Option` is positional, even if it starts with a dash. `environment`
    has the variables to set for the command."""
    words: list[tuple[bool, str]] = []  # whether it is positional, and its text
    needs_separator = False
    for one in arguments:
        if not isinstance(one, tuple):
            needs_separator |= str(one).startswith("-")
            words.append((True, _word(one)))
        elif one[1] is True:
            words.append((False, one[0]))
        elif one[1] is not None and one[1] is not False:
            joint = "=" if str(one[1]).startswith("-") else " "
            words.append((False, one[0] + joint + _word(one[1])))
    if needs_separator:  # the options, then `--`, then the positional arguments
        words = sorted([*words, (False, "--")], key=lambda word: word[0])
    variables = [f"{name}={_word(value)}" for name, value in (environment or {}).items()]
    return " ".join(filter(None, [*variables, program, *[text for _, text in words]]))


def cited(program: str, *arguments: str | int | Option) -> str:
    """Return `command_line` between backticks, for use in a sentence."""
    return f"`{command_line(program, *arguments)}`"


def export_line(variable: str, value: str) -> str:
    """Return the command that sets an environment variable in the reader's shell."""
    return f"export {variable}={_word(value)}"


def has_command(text: str) -> bool:
    """Return whether a text seems to propose a command. Use this only to show a reminder."""
    return any(f"{before}coord " in text for before in ("`", "'", ": ", "with "))


def in_quotes(line: str) -> str:
    """Return a command between single quotes, or between backticks if it has quotes of its own.
    Pasted with the outer quotes, its names would otherwise be unquoted."""
    return f"`{line}`" if "'" in line else f"'{line}'"


def _word(value: str | int) -> str:
    text = str(value)
    if len(text) > MAX_WORD_CHARS or "\0" in text:
        return PLACEHOLDER
    # zsh expands a word that starts with "=".
    if text and _PLAIN.issuperset(text) and text[0] != "=" and not isinstance(value, Quoted):
        return text
    # Displays escape what is not printable, collapse spaces, and end a command at a backtick.
    if text.isprintable() and "  " not in text and "`" not in text:
        word = "'" + text.replace("'", "'\\''") + "'"
    else:
        try:
            word = "$'" + "".join(map(_escaped, text)).replace("  ", " \\040") + "'"
        except UnicodeEncodeError:  # a surrogate that stands for no byte of a file's name
            return PLACEHOLDER
    return word if len(word) <= MAX_WORD_CHARS else PLACEHOLDER


def _escaped(character: str) -> str:
    """Return a character for use in $'...'. A quote is never written as \\', because a shell that
    lacks this syntax would run the rest of the name."""
    if character.isprintable() and character not in "`'\\":
        return character
    return "".join([f"\\{byte:03o}" for byte in character.encode(errors="surrogateescape")])
