"""Every command with bad input, with a cluster that refuses, and without one: one clear line and
the exit code that the contract names."""

from __future__ import annotations

import asyncio
import inspect
from collections import defaultdict
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated, Any, get_args, get_origin

import pytest
import typer
from typer.models import ArgumentInfo, OptionInfo

from coord.cli.app import whole_app
from coord.cli.remote import Client
from coord.client.transport import errors
from tests.support.cli import Cli, Result
from tests.support.virtual_time import MemoryPort, virtual_clock

# They run nodes or write files, ask no cluster, and have tests of their own.
ALONE = {"coord serve", "coord dev", "coord init", "coord certificate create", "coord login"} | {
    "coord backup keygen",
    "coord backup list",
    "coord backup restore",
    "coord backup verify",
    "coord bootstrap",
    "coord mcp",
    "coord recover",
    "coord web",
    "coord user recover",
    "coord workflow validate",
}
# What an argument or a required option may be, by its name.
GIVEN = {
    "session_id": "7",
    "worker": "7",
    "value": "v",
    "address": "h:1",
    "peer_address": "h:2",
    "token": "5",
    "old": "n1",
    "new": "n9",
    "task_ids": "t1",
    "size": "1GiB",
    "retention": "1h",
    "command": "true",
    "allow": "read queue",
    "definition_file": str(Path(__file__).parents[3] / "examples" / "workflows" / "order.yaml"),
    "file": __file__,
    "serial": "7f",
    "lease": "7",
    "after": "1",
    "limit": "2",
    "parties": "2",
    "priority": "-2",
    "request_id": "7",
    "handle": "t1-3-2-abcdef",
}
EXTRA = {
    "coord deployment move": ["--unpin"],
    "coord erase": ["--label", "a=b"],
    "coord history erase": ["t1"],
    "coord history set": ["--budget", "1GiB"],
    "coord kv del": ["k"],
    "coord kv move": ["--namespace", "team", "k"],
    "coord kv txn": ["--then", "get k"],
    "coord lock check": ["file"],
    "coord lock release": ["--holder", "x"],
    "coord limit set": ["--rate", "1/s"],
    "coord mailbox discard": ["--all"],
    "coord mailbox redrive": ["--all"],
    "coord queue set": ["--retention-policy", "refuse"],
    "coord schedule backfill": ["--from", "1h"],
    "coord schedule put": ["--every", "1h", "--queue", "q"],
    "coord task bulk priority": ["--all"],
    "coord task resolve": ["--all", "--keep"],
    **{
        f"coord {kind} bulk {action}": ["--all"]
        for kind in ("task", "workflow")
        for action in ("cancel", "retry", "delete")
    },
    "coord task submit": ["--queue", "q"],
    "coord topic discard": ["--all"],
    "coord topic redrive": ["--all"],
    "coord user set": ["--no-roles"],
    "coord workflow decide": ["--approve"],
    "coord workflow upgrade": ["--all"],
}


@dataclass(frozen=True)
class Command:
    path: str
    parameters: dict[str, tuple[Any, type, bool]]  # name -> info, type, required

    @property
    def words(self) -> list[str]:
        return self.path.split()[1:]

    def good(self, *left_out: str) -> list[str]:
        """Arguments with which it is understood."""
        options: list[str] = []
        arguments: list[str] = []
        for name, (info, _, required) in self.parameters.items():
            if not required or name in left_out:
                continue
            value = GIVEN.get(name, "x")
            if isinstance(info, OptionInfo):
                options += [option_of(name, info), value]
            else:
                arguments.append(value)
        return [*self.words, *options, *EXTRA.get(self.path, []), *arguments]

    @property
    def arguments(self) -> list[str]:
        return [n for n, (info, _, req) in self.parameters.items() if req and is_argument(info)]

    @property
    def numbers(self) -> list[str]:
        return [
            option_of(name, info)
            for name, (info, kind, _) in self.parameters.items()
            if isinstance(info, OptionInfo) and {int, float} & {kind, *get_args(kind)}
        ]


def is_argument(info: Any) -> bool:
    return isinstance(info, ArgumentInfo)


def option_of(name: str, info: OptionInfo) -> str:
    declared = [one for one in (info.default, *(info.param_decls or ())) if isinstance(one, str)]
    long = [one for one in declared if one.startswith("--")]
    return long[0] if long else f"--{name.replace('_', '-')}"


def walk(group: typer.Typer, path: str) -> Iterator[Command]:
    for one in group.registered_commands:
        assert one.callback is not None
        yield Command(f"{path} {one.name}", parameters_of(one.callback))
    for below in group.registered_groups:
        child = below.typer_instance
        assert child is not None
        yield from walk(child, f"{path} {child.info.name}")


def parameters_of(callback: Callable[..., Any]) -> dict[str, tuple[Any, type, bool]]:
    found = {}
    for parameter in inspect.signature(callback, eval_str=True).parameters.values():
        if get_origin(parameter.annotation) is Annotated:
            kind, info = get_args(parameter.annotation)[:2]
            required = parameter.default is inspect.Parameter.empty
            found[parameter.name] = (info, kind, required)
    return found


ALL = sorted(walk(whole_app(), "coord"), key=lambda command: command.path)
LOCAL = {"new", "demo", "local", "chaos"}
REMOTE = [one for one in ALL if one.path not in ALONE and one.words[0] not in LOCAL]
by_path = pytest.mark.parametrize("command", ALL, ids=lambda c: c.path)
by_remote_path = pytest.mark.parametrize("command", REMOTE, ids=lambda c: c.path)


@pytest.fixture
def cli(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> Cli:
    return Cli(monkeypatch, capsys)


def one_line(result: Result, code: int) -> str:
    assert result.code == code, result.err
    assert result.err.startswith("error: "), result.err
    assert result.err.count("\n") == 1
    for raw in ("Traceback", "Errno", "etcdserver", "StatusCode", "<class"):
        assert raw not in result.err
    return result.err


def test_there_are_commands_to_try() -> None:
    assert len(REMOTE) > 25


@pytest.mark.slow
@by_path
def test_wrong_usage_is_one_line_and_exit_code_2(cli: Cli, command: Command) -> None:
    assert "--nonsense" in one_line(cli(*command.words, "--nonsense"), 2)
    for name in command.arguments:
        if name == "command":
            continue
        one_line(cli(*command.good(name)), 2)
    for option in command.numbers:
        for wrong in ("x", "-99999999999999999999", "99999999999999999999999"):
            good = command.good(option.removeprefix("--").replace("-", "_"))
            words = [*good[: len(command.words)], f"{option}={wrong}", *good[len(command.words) :]]
            assert option in one_line(cli(*words), 2)
    assert cli.client.calls == []


@pytest.mark.slow
@by_remote_path
def test_wrong_common_options_are_wrong_usage(cli: Cli, command: Command) -> None:
    good = command.good()
    end = good.index("true") if "true" in good else len(good)
    for wrong in (["--endpoints", "nonsense"], ["-o", "xml"], ["--timeout-ms", "0"]):
        one_line(cli(*good[:end], *wrong, *good[end:]), 2)


@pytest.mark.slow
@by_remote_path
def test_what_the_cluster_says_is_one_line(cli: Cli, command: Command) -> None:
    for error, code in (
        (errors.NotFoundError("there is no such thing", "TASK_NOT_FOUND"), 1),
        (errors.OutcomeUnknownError("the connection was closed", "OUTCOME_UNKNOWN"), 3),
        (errors.NoLeaderError("no leader is known", "NO_LEADER"), 3),
    ):
        cli.client.replies = defaultdict(lambda error=error: error)
        one_line(cli(*command.good()), code)


@pytest.mark.slow
@by_remote_path
def test_without_a_cluster_it_is_exit_code_3(
    cli: Cli, command: Command, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("coord.cli.remote.Client", Client)  # the real one
    endpoint, run = "closed-port:1", asyncio.run

    async def on_virtual_time(body):
        with virtual_clock():
            MemoryPort(address=endpoint)
            await body

    monkeypatch.setattr(asyncio, "run", lambda body: run(on_virtual_time(body)))
    result = cli("--endpoints", endpoint, "--timeout-ms", "300", *command.good())
    said = one_line(result, 3)
    assert endpoint in said
    assert "may still have taken effect" not in said
