"""Every command that changes things refuses an empty selector, as from an unset shell variable.
A new command or text parameter fails here until it is refused, or listed as harmless."""

import asyncio
import shlex
from typing import get_args

import pytest

from tests.support.cli import Cli
from tests.support.empty_options import outcomes
from tests.unit.cli.test_bad_input import ALL, GIVEN, REMOTE, is_argument, one_line, option_of

READERS = """approvals check cost dead-letters explain export files find follow get graph history
journal keys leader list members observe parked results runs show stats types verify watch"""
# Data and settings, which select nothing. An empty --key of a limit is the one key "".
DATA = """VALUE COMMAND --address --ageing --allow --answer --attribute --budget --by --cost-label
--definition --drop-cost-label --else --events-topic --fact --fence --for --grace --header --holder
--if --input --items --key --max-bytes --note --payload --peer-address --per
--purpose --rate --reason --result --retention --sender --size --then --timezone --ttl --value
--weight"""
CONNECTION = {"endpoints", "token", "credentials", "namespace"}
IDS = {"--id", "--idempotency-key", "--key-prefix", "--request", "--request-id"}
LOCAL = [one for one in ALL if one.words[0] == "local" and one.words[1] not in {"up", "logs"}]


def is_selector(command, name):
    special = {
        "coord certificate revoke --until": False,
        "coord deployment set --move-from": False,
        "coord leader transfer TARGET": False,
        "coord limit pause --until": False,
        "coord lock release --holder": True,
        "coord queue clear-cache --type": False,
        "coord quota namespace NAME": False,
        "coord task fail --error": False,
        "coord topic consume --subscription": False,
    }
    describes_a_task = command.path in {"coord task submit", "coord schedule put"}
    is_setting = describes_a_task and name.startswith("--") and name not in IDS
    if command.words[-1] in READERS.split() or is_setting:
        return False
    return special.get(f"{command.path} {name}", name not in DATA.split())


def is_text(kind):
    return kind is str or any(map(is_text, get_args(kind)))


def with_empty(command, empty):
    words = command.words
    for name, (info, _, required) in command.parameters.items():
        if required or name == empty:
            words += [] if is_argument(info) else [option_of(name, info)]
            words.append("" if name == empty else GIVEN.get(name, "x"))
    return words


def test_exactly_the_selectors_of_changing_commands_are_refused(monkeypatch, capsys, tmp_path):
    cli, wrong, refusals = Cli(monkeypatch, capsys), [], 0
    monkeypatch.setattr("coord.cli.cluster.local.default_directory", lambda: tmp_path)
    monkeypatch.setattr(asyncio, "run", lambda body: body.close())
    for command in [*REMOTE, *LOCAL]:
        for name, (info, kind, _) in command.parameters.items():
            if name in CONNECTION or not is_text(kind):
                continue
            result = cli(*with_empty(command, name))
            is_refused = result.code == 2 and "must not be empty" in result.err
            shown = name.upper() if is_argument(info) else option_of(name, info)
            refusals += is_refused
            if is_refused != is_selector(command, shown):
                wrong.append(f"{command.path} {shown}: {result.err}")
    assert not wrong
    assert refusals > 150


@pytest.mark.parametrize("option", ["--task", "--workflow"])
def test_a_move_of_an_empty_run_moves_nothing(monkeypatch, capsys, option):
    cli = Cli(monkeypatch, capsys)
    said = one_line(cli("deployment", "move", "1", "2", option, ""), 2)
    assert f"{option} must not be empty" in said
    assert cli.client.calls == []


@pytest.mark.parametrize(
    ("words", "remedy"),
    [
        (("deployment", "move", "1", ""), "--unpin"),
        (("kv", "del", "", "--prefix"), "--all"),
        (("local", "restart", ""), "omit it"),
        (("history", "disable", "--queue", ""), "omit it"),
    ],
)
def test_the_refusal_says_how_to_ask_for_the_default(monkeypatch, capsys, words, remedy):
    assert remedy in one_line(Cli(monkeypatch, capsys)(*words), 2)


@pytest.mark.parametrize(
    "line",
    [
        "blob delete b --workflow w --task ''",
        "blob delete b --task t1 --workflow ''",
        "deployment move 1 --unpin ''",
        "deployment move 1 2 --task t1 --workflow ''",
        "deployment move 1 2 --workflow w --task ''",
        "history erase t1 --queue ''",
        "history erase --queue q ''",
        "kv del --all ''",
        "schedule backfill s --cancel --from ''",
        "schedule backfill s --cancel --to ''",
        "token create --user bob --node ''",
        "token create --node n4 --user ''",
        "workflow upgrade d --all ''",
        "workflow upgrade d --state paused ''",
        "workflow upgrade d --where a=1 ''",
        "workflow upgrade w d --state ''",
    ],
)
def test_an_empty_value_is_accepted_if_another_names_the_target(line):
    words = shlex.split(line)
    is_option = words[-2].startswith("--") and words[-2] not in {"--unpin", "--all"}
    assert outcomes({line: (words[: -1 - is_option], words)}) == {line: "default"}


@pytest.mark.parametrize(
    "line",
    [
        "mailbox send m hello --id",
        "task signal t1 go --id",
        "task submit -q q --idempotency-key",
        "topic publish t hello --id",
        "workflow fork w node --id",
        "workflow signal w go --id",
        "workflow start stored --id",
    ],
)
def test_an_empty_id_does_not_turn_off_deduplication(line):
    words = line.split()
    assert outcomes({line: (words[:-1], [*words, ""])}) == {line: "refused"}


@pytest.mark.parametrize("option", ["--namespace", "--endpoints"])
def test_an_empty_global_option_changes_nothing(monkeypatch, capsys, option):
    cli, words = Cli(monkeypatch, capsys), ("queue", "delete", "q", "--force")
    for line in ((option, "", *words), (*words, f"{option}=")):
        assert f"{option} must not be empty" in one_line(cli(*line), 2)
    assert cli.client.calls == []
    assert outcomes({"": (["queue", "list"], [option, "", "queue", "list"])}) == {"": "default"}


def test_a_listing_ignores_an_empty_filter():
    filters = "--error --label --name --queue --since --state --type --until --where"
    listings = set(READERS.split()) - {"find"}  # its --queue names one queue
    lines = {
        f"{one.path} {option_of(name, info)}": (with_empty(one, None), with_empty(one, name))
        for one in REMOTE
        if one.words[-1] in listings
        for name, (info, _, required) in one.parameters.items()
        if not required and not is_argument(info) and option_of(name, info) in filters.split()
    }
    found = outcomes(lines)
    assert "coord task list --state" in found
    assert [line for line, outcome in found.items() if outcome != "default"] == []
