"""The options of `agentnode replay` and `agentnode check`. A worker imports nothing else here."""

from __future__ import annotations

import asyncio
import gc
import os
import re
import sys
from collections.abc import Callable, Coroutine, Iterator
from contextlib import contextmanager, redirect_stdout, suppress
from functools import partial
from typing import TYPE_CHECKING, Annotated, Any, NoReturn

import typer

from agentnode.base import identity, logs
from agentnode.base.ports import CoordError, is_worth_repeating
from agentnode.errors import LoadError
from agentnode.handler.registry import Registry
from agentnode.process.options import (
    EXIT_REFUSED,
    EXIT_UNREACHABLE,
    EXIT_USAGE,
    Credentials,
    Endpoints,
    Module,
    Namespace,
    Token,
    reach,
    show,
    stop,
)
from agentnode.runners.in_process import note_handlers
from agentnode.runners.loading import load_registry
from agentnode.runners.loop import new_loop
from coord.client.transport.endpoints import endpoints_of
from coord.client.transport.read_only import refusing_writes
from coord.common.durations import parse_ms
from coord.common.escapes import json_text
from coord.common.terminal.options import whole

if TYPE_CHECKING:
    from agentnode.offline.commands import Answer

Output = Annotated[str, typer.Option("-o", "--output", metavar="table|json", help="Output format")]


def replay(
    module: Module,
    source: Annotated[
        str,
        typer.Argument(metavar="ID|FILE", help="Task id, or a file from 'coord task export'"),
    ],
    turns_back: Annotated[
        int,
        whole(
            "--turns-back",
            high=2**32 - 1,
            help="Replay an earlier turn of a mailbox agent; 1 is the last finished one",
        ),
    ] = 0,
    output: Output = "table",
    endpoints: Endpoints = "",
    credentials: Credentials = None,
    token: Token = "",
    namespace: Namespace = "",
) -> None:
    """Replay a run through local code, and show the first difference.

    No step or effect runs, but the code outside steps does. Exits with 1 if the code differs."""
    from agentnode.offline import commands
    from coord.client.runs.recordings import RecordingError

    if re.fullmatch("t[0-9]+", source):
        nodes = _read_from(endpoints, credentials, token, namespace)
        work = partial(commands.replay_task, task_id=source, turns_back=turns_back, endpoints=nodes)
    elif turns_back:
        stop(EXIT_USAGE, "a file has only one turn: pass --turns-back to `coord task export`")
    else:
        work = partial(commands.replay_file, path=os.path.abspath(source))
    try:
        _finish(_offline(module, output, work), output)
    except RecordingError as error:
        stop(EXIT_USAGE, f"cannot replay {source}: {error}")


def check(
    module: Module,
    queues: Annotated[
        str, typer.Option("--queues", help="Queues to check: a,b,c (default: those of the agent)")
    ] = "",
    type_: Annotated[
        list[str] | None, typer.Option("--type", help="Check only tasks of this type; repeatable")
    ] = None,
    move_from: Annotated[
        list[str] | None,
        typer.Option(
            "--move-from",
            metavar="VERSION",
            help="Include runs pinned to this version or release; repeatable",
        ),
    ] = None,
    strict: Annotated[
        bool,
        typer.Option(
            "--strict", help="Also exit with 1 if a run is undecided, or its release was not loaded"
        ),
    ] = False,
    run_timeout: Annotated[
        str,
        typer.Option("--run-timeout", metavar="DURATION", help="Time limit for one run's replay"),
    ] = "30s",
    keep: Annotated[
        bool,
        typer.Option(
            "--keep",
            help="Let the runs that would be parked continue with their recorded outcomes, after a"
            " preview and confirmation",
        ),
    ] = False,
    dry_run: Annotated[
        bool, typer.Option("--dry-run", help="With --keep, show the preview and change nothing")
    ] = False,
    yes: Annotated[
        bool, typer.Option("-y", "--yes", help="With --keep, do not ask for confirmation")
    ] = False,
    output: Output = "table",
    endpoints: Endpoints = "",
    credentials: Credentials = None,
    token: Token = "",
    namespace: Namespace = "",
) -> None:
    """Preview a deploy: replay all unfinished and dead runs through local code.

    No step or effect runs, but the code outside steps does. Exits with 1 if a run would be parked,
    fail or have no handler. It also lists the code that the replay rules reject."""
    from agentnode.offline import commands

    if not (timeout_ms := parse_ms(run_timeout)):
        stop(EXIT_USAGE, f"run-timeout: must be a duration such as 30s, not {run_timeout!r}")
    if (dry_run or yes) and not keep:
        stop(EXIT_USAGE, "--dry-run and --yes require --keep")
    nodes = _read_from(endpoints, credentials, token, namespace)
    options = {"types": type_ or (), "moved": move_from or (), "timeout_s": timeout_ms / 1_000}

    def work(registry: Registry) -> Coroutine[Any, Any, Answer]:
        names = [*dict.fromkeys(filter(None, map(str.strip, queues.split(","))))] or registry.queues
        if not names:
            stop(EXIT_USAGE, "the handlers declare no queue: pass --queues")
        if move_from:
            from agentnode.releases.own import own_release

            with suppress(LoadError):  # then no run can move to it as a pinned release
                own_release(registry, names, module).follow_paths()
        return commands.check(registry, module, nodes, names, strict=strict, keep=keep, **options)

    answer = _offline(module, output, work)
    if keep:
        _review(answer, output, asks=not (yes or dry_run))
        with _exiting_on_errors(), asyncio.Runner(loop_factory=new_loop) as loop:
            answer = loop.run(commands.keep(answer, nodes, strict=strict, dry_run=dry_run))
    _finish(answer, output)


def _review(checked: Answer, output: str, *, asks: bool) -> None:
    """Show the preview of --keep. If it `asks`, exit unless the operator confirms."""
    from agentnode.offline.text import keep_preview
    from coord.common.terminal.text import counted
    from coord.common.textfiles import read_lines, standard_input

    report = checked.report
    assert report is not None
    if output != "json" or (asks and report.plans):
        typer.echo(f"{checked.text}\n\n{keep_preview(report)}", err=output == "json")
    if not (asks and report.plans):
        return
    question = f"Keep the recorded outcomes of {counted(len(report.plans), 'task')}? [y/N] "
    typer.echo(question, nl=False, err=True)
    try:
        _, answer = next(read_lines(standard_input()), (0, None))
    except OSError:
        answer = None
    if answer is None:
        typer.echo(err=True)
        stop(EXIT_USAGE, "no answer, so nothing was changed; pass --yes to confirm")
    if answer.strip().lower() not in {"y", "yes"}:
        stop(EXIT_REFUSED, "not confirmed, so nothing was changed")


def _read_from(endpoints: str, credentials: str | None, token: str, namespace: str) -> str:
    """Make the credentials those of this process, and return the nodes to ask."""
    origin, endpoints = reach(endpoints, credentials, token, namespace)
    try:
        endpoints_of(endpoints)
    except ValueError as error:
        stop(EXIT_USAGE, f"endpoints: {error}")
    identity.keep(origin)
    return endpoints


def _offline(
    module: str, output: str, work: Callable[[Registry], Coroutine[Any, Any, Answer]]
) -> Answer:
    if output not in ("table", "json"):
        stop(EXIT_USAGE, f"output: must be table or json, not {output!r}")
    logs.configure(level="warning")
    printed = sys.stderr if output == "json" else sys.stdout
    with _exiting_on_errors(), refusing_writes(), redirect_stdout(printed):
        identity.save_environment()
        registry = load_registry(module)
        note_handlers(registry)
        gc.freeze()  # collections would scan the application again for every few runs
        with asyncio.Runner(loop_factory=new_loop) as loop:
            return loop.run(work(registry))


@contextmanager
def _exiting_on_errors() -> Iterator[None]:
    try:
        yield
    except LoadError as error:
        stop(EXIT_USAGE, str(error))
    except CoordError as error:  # 1 would say that the code differs
        stop(EXIT_UNREACHABLE if is_worth_repeating(error) else EXIT_USAGE, str(error))


def _finish(answer: Answer, output: str) -> NoReturn:
    show(json_text(answer.json, 2) if output == "json" else answer.text)
    raise typer.Exit(0 if answer.has_passed else EXIT_REFUSED)
