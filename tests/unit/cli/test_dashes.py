"""Words that start with a dash, in every command that could mistake them for its own options."""

from types import SimpleNamespace

import pytest

from coord.cli import remote
from tests.support.cli import Cli, _Group
from tests.unit.cli.test_bad_input import REMOTE, one_line

RUNNERS = [one for one in REMOTE if "command" in one.parameters]
FAILURE = remote.CommandError("the cluster was asked")


@pytest.fixture
def cli(monkeypatch, capsys):
    return Cli(monkeypatch, capsys)


@pytest.fixture
def parsed(cli, monkeypatch):
    """Return the values that a command line gives to the command's function."""
    seen = []
    monkeypatch.setattr(remote, "_run", lambda body, common, store, values: values)
    monkeypatch.setattr(remote, "asyncio", SimpleNamespace(run=seen.append))

    def parse(*words):
        result = cli(*words)
        assert result.code == 0, result.err
        return seen.pop()

    return parse


@pytest.mark.slow
def test_every_text_argument_can_be_a_negative_number(parsed):
    tried = 0
    for command in REMOTE:
        texts = [name for name in command.arguments if command.parameters[name][1] is str]
        if texts and texts == command.arguments:
            numbers = ["-100", "-0.5", "-1e-3"][: len(texts)]
            values = parsed(*command.words, *numbers, *command.good(*texts)[len(command.words) :])
            assert [values[name] for name in texts] == numbers, command.path
            tried += 1
    assert tried > 100


@pytest.mark.parametrize(
    ("line", "values"),
    [
        ("kv put -ojson k -1 --lease 7", {"key": "k", "value": "-1"}),
        ("kv put -o json -1 -- -v", {"key": "-1", "value": "-v"}),
        ("kv put -1 -", {"key": "-1", "value": "-"}),
        ("task cancel --reason -1 -2", {"reason": "-1", "task_id": "-2"}),
        ("task cancel -2 --reason --", {"reason": "--", "task_id": "-2"}),
        ("task bulk priority -yq -1 -2", {"queue": "-1", "priority": -2, "yes": True}),
        ("lock acquire a kill -9 7", {"name": "a", "command": ["kill", "-9", "7"]}),
    ],
)
def test_options_keep_their_values_next_to_negative_numbers(parsed, line, values):
    assert values.items() <= parsed(*line.split()).items()


@pytest.mark.parametrize(
    ("line", "said"),
    [
        ("kv put k -v", "put the options first, then --"),
        ("kv put k -1 --lease", "requires an argument"),
        ("kv put k -1 --nonsense", "--nonsense"),
        ("topic list -1", "no such option"),
        ("lock acquire a ls --color", "put -- before that program"),
    ],
)
def test_other_dashes_are_explained(cli, line, said):
    assert said in one_line(cli(*line.split()), 2).lower()


def test_the_commands_that_run_a_program_are_known():
    assert {one.words[0] for one in RUNNERS} == {"lock", "semaphore", "election", "group"}


@pytest.mark.parametrize("command", RUNNERS, ids=lambda one: one.path)
def test_an_option_after_the_program_is_refused(cli, command):
    cli.client.replies |= dict.fromkeys(
        ["locks.lock", "semaphores.hold", "elections.hold", "groups.hold"], FAILURE
    )
    for option in (["--ttl-ms", "500"], ["--namespace=secret"], ["-ojson"], ["--", "x"]):
        name = option[0].partition("=")[0].removesuffix("json")
        said = one_line(cli(*command.good(), "echo", *option), 2)
        assert f"would take {name} for itself, so 'echo'" in said
        assert "secret" not in said
        assert str(FAILURE) not in said
        for words in (["--", "echo", *option], [*option, "echo"]):
            assert cli(*command.good(), *words).err == f"error: {FAILURE}\n"


@pytest.mark.parametrize("command", RUNNERS, ids=lambda one: one.path)
def test_a_missing_program_is_reported(cli, command):
    cli.client.replies |= dict.fromkeys(
        ["locks.lock", "semaphores.hold", "elections.hold", "groups.hold"], FAILURE
    )
    warning, error = cli(*command.good(), "--").err.splitlines()
    assert warning.startswith(f"warning: no command follows --, so {command.path} ")
    assert error == f"error: {FAILURE}"
    for words in ([], ["--", "echo", "--"]):
        assert cli(*command.good(), *words).err == f"error: {FAILURE}\n"


def test_a_name_after_the_dashes_needs_no_program(cli):
    cli.client.replies["locks.lock"] = FAILURE
    assert cli("lock", "acquire", "--", "-a").err == f"error: {FAILURE}\n"


def test_a_second_lock_name_is_not_a_program(cli, monkeypatch):
    monkeypatch.setattr(_Group, "lock_all", _Group.lock, raising=False)
    cli.client.replies["locks.lock"] = FAILURE
    assert cli("lock", "acquire", "a", "b", "--shared", "--", "echo").err == f"error: {FAILURE}\n"


def test_a_preview_is_not_taken_for_the_value_of_another_option(cli, parsed):
    refused = cli("task", "bulk", "delete", "--queue", "q", "--reason", "--dry-run", "--yes")
    assert refused.code == 2
    assert "--reason needs a value before --dry-run" in refused.err
    assert parsed("task", "cancel", "t1", "--reason=--output")["reason"] == "--output"


def test_an_option_is_not_taken_for_a_missing_value(cli):
    said = one_line(cli("task", "submit", "-q", "q", "--payload", "--wait"), 2)
    assert "--payload needs a value before --wait" in said
    assert "write --payload=--wait" in said
