"""Which arguments of `coord lock acquire` are locks, and which are the command."""

import pytest

from coord.cli.keys.lock import _names_and_command


@pytest.mark.parametrize(
    ("line", "names", "command", "warns"),
    [
        ("l echo -- greeting", "l", "echo greeting", False),
        ("l echo a -- -n", "l", "echo a -n", False),
        ("l -- echo greeting", "l", "echo greeting", False),
        ("l echo greeting", "l", "echo greeting", False),
        ("l second -- echo a", "l second", "echo a", False),
        ("l second -- missing", "l second", "missing", False),
        ("l echo --", "l echo", "", False),
        ("l echo -- sh", "l echo", "sh", True),
    ],
)
def test_the_arguments_are_split(line, names, command, warns, capsys):
    before, separator, _ = line.partition("--")
    words, at = line.replace("--", "").split(), len(before.split()) if separator else 0
    assert _names_and_command(words, at) == (names.split(), command.split())
    assert ("warning" in capsys.readouterr().err) == warns
