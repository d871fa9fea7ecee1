"""Whatever a name contains, the advice that has it passes it through a shell as one argument."""

from __future__ import annotations

import io
import random
import re
import shlex
from collections.abc import AsyncIterator, Callable
from contextlib import redirect_stdout, suppress
from typing import Any

import pytest

from agentnode import Agent, Context
from coord.cli.cluster.doctor_checks import examine
from coord.cli.exits import CommandError
from coord.client import Budget, Client, CoordError, InvalidArgumentError, TaskState
from coord.client.owned import kinds
from coord.common import advice
from coord.common.advice import MAX_WORD_CHARS, cited, command_line, export_line, in_quotes
from coord.common.terminal.layout import Lines, Printer
from coord.common.terminal.text import printable
from coord.testing import LocalCluster
from coord.workflow.builder import WorkflowBuilder
from tests.support.advice import parsed, pasted
from tests.support.dashboard import dashboard
from tests.support.pages import Shell
from tests.unit.cli import test_doctor

pytestmark = pytest.mark.slow

# `:>oops` creates a file in the shell's temporary directory, which `pasted` notices.
PIECES = (
    *("a", "order 17", " ", "  ", "'", "O'Neil", '"', "\\", "$(:>oops)", "`:>oops`", ";:>oops"),
    *(
        "$HOME",
        "!!",
        "!a",
        "*",
        "~",
        "#",
        "{a,b}",
        "&",
        "=a",
        "%s",
        "{0}",
        "-",
        "--all",
        "-x",
        "@a",
    ),
    *("café", "e\u0301", "東京", "🙂", "\xa0", "\u200d", "\u202e", "\t", "\n", "\r", "\x1b[2J"),
)


def names(seed: int, count: int) -> list[str]:
    """Return every piece, and `count` mixtures of them."""
    draw = random.Random(seed)
    mixed = ["".join(draw.choices(PIECES, k=draw.randint(2, 5))) for _ in range(count)]
    return list(dict.fromkeys([*PIECES, *mixed]))


def check_the_builder(some: list[str], shell: str = "bash") -> None:
    lines = [
        command_line("coord task signal", "t1", one, ("--namespace", one), ("-o", "json"))
        for one in some
    ]
    assert [printable(" ".join(one.split())) for one in lines] == lines  # displays keep them
    assert not any("`" in one for one in lines)
    for name, words in zip(some, pasted(lines, shell), strict=True):
        wanted = {"TASK": "t1", "NAME": name, "--namespace": name, "-o": "json"}
        assert parsed(words) == ("coord task signal", wanted)


def test_any_argument_arrives_unchanged() -> None:
    check_the_builder([*names(0, 1_000), "", "x" * MAX_WORD_CHARS, "not utf-8 \udcff"])


def test_a_plain_posix_shell_reads_what_needs_no_escapes() -> None:
    check_the_builder([one for one in names(1, 300) if "$'" not in command_line("", one)], "sh")


def test_a_variable_arrives_unchanged() -> None:
    for_one = [command_line("coord status", environment={"COORD_NAMESPACE": one}) for one in PIECES]
    exported = [f"{export_line('COORD_NAMESPACE', one)}; coord status" for one in PIECES]
    found = [parsed(words)[1]["--namespace"] for words in pasted(for_one + exported)]
    assert found == [*PIECES, *PIECES]


@pytest.mark.parametrize("name", ["a\0b", "\ud800", "x" * (MAX_WORD_CHARS + 1), "\n" * 600])
def test_what_cannot_be_pasted_becomes_a_placeholder(name: str) -> None:
    assert cited("coord lock explain", name) == "`coord lock explain NAME`"


def test_only_a_command_without_quotes_is_put_in_quotes() -> None:
    assert in_quotes("coord lock get a") == "'coord lock get a'"
    assert in_quotes("coord lock get 'a;b'") == "`coord lock get 'a;b'`"


@pytest.mark.parametrize(
    "quote", [str, repr, lambda name: f'"{name}"', lambda name: f"'{name}'", shlex.quote]
)
def test_other_quoting_is_caught(
    monkeypatch: pytest.MonkeyPatch, quote: Callable[[str], str]
) -> None:
    monkeypatch.setattr(advice, "_word", quote)
    with pytest.raises(AssertionError):
        check_the_builder(list(PIECES))


def test_a_name_that_is_read_as_an_option_or_a_file_is_caught() -> None:
    for line in ("coord lock explain --all", "coord mailbox send a @b", "coord lock explain a b"):
        with pytest.raises(AssertionError):
            parsed(pasted([line])[0])


# ---- the product's advice

agent = Agent(queue="q")


@agent.task()
async def waits(ctx: Context, how: str, name: str) -> None:
    if how == "signal":
        await ctx.wait(name)
    elif how == "mailbox":
        await ctx.receive_message(name)
    elif how == "board":
        await ctx.board.named(name).watch(name)
    else:
        async with ctx.lock(name):
            await ctx.wait("never")


def command_in(text: str, start: str) -> str:
    """Return what a reader would copy: a command in backticks or quotes, or the rest of a line."""
    found = re.search(
        rf"`({start} [^`]*)`|'({start} [^']*)'|(?:: |with )({start} .*?)(?: or --reject)?$",
        text,
        re.MULTILINE,
    )
    assert found, f"{start} is not proposed in {text}"
    return found[1] or found[2] or found[3]


Advice = AsyncIterator[tuple[str, str, dict[str, Any]]]  # a text, its command, and some parameters


async def coord(cluster: LocalCluster, *arguments: str) -> str:
    """Return the output of a command, or its error."""
    await cluster.advance(0.1)
    with redirect_stdout(io.StringIO()) as out:
        try:
            await Shell(cluster.client.endpoints).coord(*arguments)
        except (CommandError, CoordError) as error:
            return printable(str(error))
    return out.getvalue()


async def of_wait(cluster: LocalCluster, how: str, name: str) -> str:
    handles = [await waits.submit(how, name) for _ in range(2 if how == "lock" else 1)]
    await cluster.advance(0.1)
    texts = [await coord(cluster, "task", "explain", one.task_id) for one in handles]
    if await handles[-1].status() is not TaskState.SUSPENDED:
        raise InvalidArgumentError("the handler was not allowed this name", "INVALID_ARGUMENT")
    return "".join(texts)


async def signal(cluster: LocalCluster, name: str) -> Advice:
    yield await of_wait(cluster, "signal", name), "coord task signal", {"NAME": name}


async def mailbox(cluster: LocalCluster, name: str) -> Advice:
    yield await of_wait(cluster, "mailbox", name), "coord mailbox send", {"NAME": name}


async def lock(cluster: LocalCluster, name: str) -> Advice:
    yield await of_wait(cluster, "lock", name), "coord lock explain", {"NAME": name}


async def board(cluster: LocalCluster, name: str) -> Advice:
    yield await of_wait(cluster, "board", name), "coord board set", {"BOARD": name, "KEY": name}


async def budget(cluster: LocalCluster, name: str) -> Advice:
    client, options = cluster.client, {"limits": {name: 10}, "labels": {"tenant": name}}
    await client.limits.set(name, budget=Budget(10), by="tenant")
    await client.tasks.submit("paid", b"", **options)
    await client.tasks.complete(*await client.tasks.claim(["paid"]))
    waiting = await client.tasks.submit("paid", b"", **options)
    text = await coord(cluster, "task", "explain", waiting.task_id)
    await client.tasks.cancel(waiting.task_id)
    yield text, "coord limit set", {"NAME": name, "--key": name}


async def approval(cluster: LocalCluster, name: str) -> Advice:
    flow = WorkflowBuilder("approved")
    flow.approve("ok")
    await cluster.client.workflows.start(flow.build(), workflow_id=name)
    text = await coord(cluster, "workflow", "explain", "--", name)
    yield text, "coord workflow decide", {"WORKFLOW": name, "NODE": "ok", "--approve": True}


async def failed_workflow(cluster: LocalCluster, name: str) -> Advice:
    client, flow = cluster.client, WorkflowBuilder("failing")
    flow.task("only", queue="failing", type="only")
    await client.workflows.start(flow.build(), workflow_id=name)
    await client.tasks.fail(*await client.tasks.claim(["failing"]), "no", retryable=False)
    wanted = {"WORKFLOW": name}
    yield await coord(cluster, "workflow", "explain", "--", name), "coord workflow redrive", wanted
    yield await coord(cluster, "workflow", "pause", "--", name), "coord workflow explain", wanted


async def doctor(_cluster: LocalCluster, name: str) -> Advice:
    schedule = test_doctor.schedule(40, name=name)
    found = test_doctor.evidence(
        tokens=[test_doctor.token(1, name, roles=(name,))], schedules=[schedule]
    )
    text = "\n".join(printable(one.advice) for one in examine(found))
    yield text, "coord token create", {"--user": name, "--role": [name]}
    for verb in ("get", "delete", "put"):
        yield text, f"coord schedule {verb}", {"NAME": name}


async def deletion(_cluster: LocalCluster, name: str) -> Advice:
    text = printable(kinds.SUBSCRIPTION.deletion(name, name))
    yield text, "coord topic unsubscribe", {"TOPIC": name, "SUBSCRIPTION": name}


KINDS = (signal, mailbox, lock, board, budget, approval, failed_workflow, doctor, deletion)


async def check_the_product(kind: Callable[[LocalCluster, str], Advice], some: list[str]) -> None:
    lines, expected = [], []
    async with LocalCluster() as cluster:
        cluster.work(agent)
        for name in some:
            with suppress(InvalidArgumentError):  # not every kind allows every name
                async for text, command, values in kind(cluster, name):
                    lines.append(command_in(text, command))
                    expected.append((command, values))
    assert len(lines) > len(some) / 2
    for (command, values), words in zip(expected, pasted(lines), strict=True):
        name, given = parsed(words)
        assert (name, {key: given.get(key) for key in values}) == (command, values)


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("seed", [0, *[pytest.param(n, marks=pytest.mark.long) for n in (1, 2, 3)]])
async def test_the_advice_for_any_name_acts_on_that_name(kind, seed: int) -> None:
    await check_the_product(kind, names(seed, 100 if seed else 4))


@pytest.mark.parametrize("name", ["a;:>oops", "order 17", "--all"])
async def test_advice_that_is_formatted_by_hand_is_caught(monkeypatch, name: str) -> None:
    monkeypatch.setattr("coord.core.explain.task.command_line", lambda *words: " ".join(words))
    with pytest.raises(AssertionError, match=r"has run a command|unexpected '17'|--all"):
        await check_the_product(signal, [name])


@pytest.mark.parametrize("name", ["-O'Neil `:>oops` café", "@a", "-"])
async def test_the_pasted_advice_continues_the_run(name: str) -> None:
    async with LocalCluster() as cluster:
        cluster.work(agent)
        handle = await waits.submit("signal", name)
        text = await coord(cluster, "task", "explain", handle.task_id)
        await coord(cluster, *pasted([command_in(text, "coord task signal")])[0][1:])
        await cluster.advance(1)
        assert await handle.status() is TaskState.COMPLETED


async def test_the_command_line_names_the_namespace_that_its_advice_needs(capsys) -> None:
    flow, reminder = WorkflowBuilder("approved"), "add --namespace shop to proposed commands"
    flow.approve("ok")
    async with LocalCluster() as cluster:
        async with Client(cluster.client.endpoints, namespace="shop") as shop:
            await shop.workflows.start(flow.build(), workflow_id="w")
        for words, has_advice in (
            ("explain w", True),
            ("explain w -o json", False),
            ("list", False),
        ):
            await coord(cluster, "--namespace", "shop", "workflow", *words.split())
            assert (reminder in capsys.readouterr().err) == has_advice
        error = await coord(cluster, "--namespace", "shop", "workflow", "skip", "w", "other")
        assert error.endswith(f"`coord workflow get` (NODE_NOT_FOUND); {reminder}")


async def test_the_dashsiteproposes_commands_for_its_namespace() -> None:
    async with dashboard() as site:
        async with Client(site.cluster.client.endpoints, namespace="shop") as shop:
            task = await shop.tasks.submit("-O'Neil  $(:>oops)", b"")
        pages = [
            await site.get("task", id=task.task_id, namespace="shop"),
            await site.get("topics", namespace="shop"),
        ]
    worker, topic = map(parsed, pasted([one.texts("code.command")[0] for one in pages]))
    assert worker[1] == {
        "MODULE[:NAME]": "MODULE",
        "--queues": "-O'Neil  $(:>oops)",
        "--namespace": "shop",
    }
    assert (topic[0], topic[1]["--namespace"]) == ("coord topic publish", "shop")


def test_a_narrow_terminal_gets_no_line_break_in_a_command(capsys) -> None:
    discard = cited("coord mailbox discard", "support/ann", ("--offset", 3))
    Printer(width=30).facts({"what to do": Lines(f"give up its message with {discard}")})
    assert discard in capsys.readouterr().out
