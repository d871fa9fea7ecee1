"""`coord erase`: the removal of a person or a tenant from the cluster and its files."""

from __future__ import annotations

import asyncio
import sys
import time
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import replace
from typing import Annotated, Any, Final
from urllib.parse import unquote

import typer

from coord.cli.amounts import period_ms
from coord.cli.deletions import Deletion, deleting
from coord.cli.exits import USAGE, CommandError, explain
from coord.cli.output import note, pairs
from coord.cli.remote import Remote, remote
from coord.cli.tasks.bulk_actions import Yes, confirm
from coord.common.advice import cited, command_line
from coord.common.terminal.progress import progress_bar
from coord.common.terminal.text import counted
from coord.common.threads import ITEM, WORKSPACE, Thread
lazy from coord.client import Client, CoordError
lazy from coord.client.erasure.eraser import Eraser, IncompleteError
lazy from coord.client.erasure.planning import Plan, Selection
lazy from coord.client.keys.confinement import check_key, namespace_prefix
lazy from coord.integrations.keys import thread_prefixes
lazy from coord.integrations.prefixes import has_keys

_SHOWN: Final = 10
_REPORT_S: Final = 5.0
_AGAIN: Final = "the erasure is incomplete, so run the command again"
_INCOMPLETE: Final = "incomplete"  # the node has finished, but keeps a thread that was left
_OUTSIDE: Final = (
    "backups, the disks of removed nodes, and directories that a restore or recovery set aside",
    "logs, traces, exports, and whatever handlers have sent to other systems",
)
_OF_PERSON: Final = (
    "copies in other runs, and in boards, mailboxes, topics and keys that you did not name",
    "cost totals that lack the selected labels, for calls that the history no longer has",
    "threads and sessions whose writers are unknown, unless a journal or their name links them",
    "names in the audit log, and the names of locks, limit keys and fairness keys",
)
_OF_TENANT: Final = (
    "the tenant's users, roles, tokens and quota, and names in the audit log",
    "keys outside its prefix, except for threads that only its runs have written to",
)
_UNTIL_RAISED: Final = (
    "deployments, open sessions with their locks, and the names of some queues, until you raise "
    "the cluster's feature level"
)


def _repeated(name: str, metavar: str, text: str) -> Any:
    return typer.Option(name, metavar=metavar, help=f"{text}; repeatable.", show_default=False)


def register(app: typer.Typer) -> None:
    remote(app, "erase")(erase)


async def erase(
    cli: Remote,
    label: Annotated[
        list[str] | None, _repeated("--label", "KEY=VALUE", "Erase what has all of these labels")
    ] = None,
    run: Annotated[
        list[str] | None,
        _repeated("--run", "ID", "Erase this task or workflow. For a reused ID, write ID@REVISION"),
    ] = None,
    board: Annotated[list[str] | None, _repeated("--board", "NAME", "Erase this board")] = None,
    mailbox: Annotated[
        list[str] | None, _repeated("--mailbox", "NAME", "Erase this mailbox and its agent's runs")
    ] = None,
    topic: Annotated[list[str] | None, _repeated("--topic", "NAME", "Erase this topic")] = None,
    thread: Annotated[
        list[str] | None,
        _repeated(
            "--thread",
            "ADAPTER:ID",
            "Erase langgraph:THREAD, openai-agents:SESSION or a2a:OWNER. For a custom key prefix, "
            "write ADAPTER@PREFIX:ID",
        ),
    ] = None,
    prefix: Annotated[
        list[str] | None,
        _repeated("--prefix", "PREFIX", "Erase the keys and named blobs with this prefix"),
    ] = None,
    everything: Annotated[
        bool, typer.Option("--all", help="Erase the whole namespace that --namespace names.")
    ] = False,
    grace: Annotated[
        str,
        typer.Option(
            "--grace",
            metavar="DURATION",
            help="Time for the compensations and exit handlers of cancelled workflows.",
        ),
    ] = "10s",
    dry_run: Annotated[
        bool, typer.Option("--dry-run", help="Show what would be erased, and change nothing.")
    ] = False,
    yes: Yes = False,
    wait: Annotated[
        bool, typer.Option("--wait", help="Wait until no node's files hold the erased data.")
    ] = False,
) -> None:
    """Erase a person or a tenant from the cluster and from its nodes' files.

    This removes the matching runs with their descendants, history, output, cached results, blobs
    and workflow boards, and the matching agents and schedules. Running ones are cancelled first.
    The threads and sessions that only these runs have written to are erased with them. The command
    exits with 1 if the erasure is incomplete, and can be repeated."""
    given = {"runs": run, "boards": board, "mailboxes": mailbox, "topics": topic}
    prefixes = [*(prefix or ()), *[key for one in thread or () for key in thread_prefixes(one)]]
    names = {kind: found for kind, found in given.items() if found}
    selection = _checked(cli, Selection(_labels(label or []), names, prefixes, everything))
    grace_s = period_ms(grace, "--grace") / 1000
    async with cli.client() as client:
        if namespace_prefix(client._core) and not everything:
            selection = replace(selection, prefixes=await _in_namespace(client, prefix, thread))
        history = await client.history.status()
        eraser = Eraser(client._core, selection, client._discovery.access.credentials.namespace)
        plan = await _first_scan(eraser)
        _require_unique_ids(eraser)
        limits = [*_unattributed(eraser), *(_OF_TENANT if everything else _OF_PERSON), *_OUTSIDE]
        if not everything and (history.gaps or history.excluded_queues or not history.enabled):
            limits.insert(0, "unlabelled descendants of purged runs that the history lacks")
        if everything and not eraser.covers_sessions:
            limits.insert(0, _UNTIL_RAISED)
        _warn(eraser, plan, thread or [])
        if dry_run:
            _report(cli, eraser, plan.keys(), limits, None)
            return
        if not yes:
            question = f"Permanently erase {_summary(plan.keys())}"
            confirm(cli, question if plan.keys() else "Nothing matches. Wipe the nodes' files")
        async with deleting(cli, client, "erasure") as deletion:
            nodes = await _erase(eraser, grace_s, wait=wait)
    _report(cli, eraser, eraser.removed, limits, nodes, deletion)
    _conclude(eraser, nodes)


def _labels(given: list[str]) -> dict[str, str]:
    labels = pairs(given, "--label")
    if len(labels) < len(set(given)):
        raise CommandError("--label has one key twice; erase one person at a time", USAGE)
    return labels


def _checked(cli: Remote, selection: Selection) -> Selection:
    """An unset shell variable must not widen a selection."""
    names = [one for names in selection.names.values() for one in names]
    texts = [*selection.labels.values(), *names, *selection.prefixes]
    if not all(texts):
        raise CommandError("a label value, name or prefix is empty", USAGE)
    if not selection.everything:
        if not texts:
            raise CommandError("specify what to erase, such as --label user=ann", USAGE)
        return selection
    if texts:
        raise CommandError("--all erases a whole namespace, so it takes no other selection", USAGE)
    if not cli.given_namespace:
        raise CommandError("--all needs --namespace NAME on the command line", USAGE)
    return Selection(prefixes=[f"{cli.given_namespace}/"], everything=True)


async def _in_namespace(
    client: Client, prefixes: list[str] | None, threads: list[str] | None
) -> list[str]:
    """Return the prefixes to erase in a named namespace."""
    found = list(prefixes or ())
    for prefix in found:
        check_key(client._core, prefix)
    home = namespace_prefix(client._core)
    found += [one for thread in threads or () for one in thread_prefixes(thread, home)]
    for thread in threads or ():
        plain = thread_prefixes(thread)[1]
        if plain not in found and await has_keys(client, plain):
            adapter, _, name = thread.partition(":")
            outside, inside = (
                cited("", ("--thread", f"{adapter}@{one}{adapter}/:{name}")) for one in ("", home)
            )
            raise CommandError(
                f"nothing was erased, because thread {thread!r} has keys outside the namespace. "
                f"If they are this tenant's, add {outside}. Otherwise name the thread as {inside}"
            )
    return found


async def _first_scan(eraser: Eraser) -> Plan:
    with _progress(eraser):
        return await eraser.scan()


def _require_unique_ids(eraser: Eraser) -> None:
    """Choosing the newest run would make each repetition erase another one."""
    if problems := [
        f"{len(exact):,} runs have the ID {given!r} (oldest first: {', '.join(exact)})"
        for given, exact in eraser.planner.ambiguous().items()
    ]:
        remedy = "nothing was erased, so pass the ones that you mean to --run, or use --label"
        raise CommandError("; ".join([*problems, remedy]), USAGE)


async def _erase(eraser: Eraser, grace_s: float, *, wait: bool) -> dict[str, str]:
    """Return the state of each node, if the command waits for them."""
    try:
        with _progress(eraser):
            revision = await eraser.erase(grace_s)
            nodes = await eraser.wait(revision) if wait else []
    except IncompleteError as error:
        raise CommandError(f"{error}; {_AGAIN}") from error
    except CoordError as error:
        raise CommandError(f"{explain(error)}; {_AGAIN}", explain(error).code) from error
    except asyncio.CancelledError:
        note(f"interrupted; {_AGAIN}")
        raise
    done = _INCOMPLETE if eraser.threads.left else "wiped"
    return {
        one.id: done if one.wiped_revision >= revision else one.problem or "down" for one in nodes
    }


@contextmanager
def _progress(eraser: Eraser) -> Iterator[None]:
    reported_at = time.monotonic()

    def report(done: int, text: str, total: int | None) -> None:
        nonlocal reported_at
        if time.monotonic() - reported_at >= _REPORT_S:
            reported_at = time.monotonic()
            note(text)

    with progress_bar("searching", None) as show:
        eraser.show = show if sys.stderr.isatty() else report
        yield


def _warn(eraser: Eraser, plan: Plan, threads: list[str]) -> None:
    for kind, name in sorted(eraser.planner.missing):
        note(f"found no {kind} named {name!r}")
    used = {one.name for one in plan.records.get("key_prefixes", ())}
    for thread in threads:
        if used.isdisjoint(thread_prefixes(thread, eraser.home)):
            note(f"found no thread {thread!r}")
    if running := sum(run.running for run in plan.runs):
        note(f"this cancels {counted(running, 'unfinished run')}")
    if others := [run.name for run in plan.runs if run.differs and not run.matches]:
        note(f"this includes descendants with another value of the label: {_some(others)}")
    if used:
        note("this compacts the key history, so earlier versions of all keys become unreadable")


def _unattributed(eraser: Eraser) -> Iterator[str]:
    for kind, queues in eraser.planner.unattributed().items():
        yield (
            f"{_counted(len(queues), kind)} whose runs are no longer known, until they expire "
            f"(queues: {_some(queues)})"
        )
    if orphans := [one.name for one in eraser.threads.orphans]:
        yield f"LangGraph threads of runs that are no longer known: {_some(orphans)}"


def _option_for(thread: Thread, home: str) -> str:
    """Return the option that erases a thread. Its name comes from users, so it is quoted."""
    where = thread.adapter + (
        "" if thread.root == f"{home}{thread.adapter}/" else f"@{thread.root}"
    )
    name = f"{where}:{unquote(thread.name)}"
    if thread.adapter not in (ITEM, WORKSPACE) and name.isprintable() and ":" not in where:
        return command_line("", ("--thread", name))
    return command_line("", *[("--prefix", one) for one in thread.prefixes()])


def _report(
    cli: Remote,
    eraser: Eraser,
    keys: Mapping[str, set[str]],
    limits: list[str],
    nodes: dict[str, str] | None,
    deletion: Deletion | None = None,
) -> None:
    """`nodes` and `deletion` are None for a dry run."""
    if eraser.enclosing:
        parents = _some(eraser.enclosing)
        limits = [f"inputs and results in parents outside the selection: {parents}", *limits]
    if eraser.blocked:
        limits = [f"runs that a running parent still needs: {_some(eraser.blocked)}", *limits]
    left = dict(
        sorted((_option_for(one, eraser.home), why) for one, why in eraser.threads.left.items())
    )
    limits = [*[f"{option}: {why}" for option, why in list(left.items())[:_SHOWN]], *limits]
    if cli.out.is_json:
        cli.out.json(
            {
                "dry_run": nodes is None,
                "counts": {kind: len(found) for kind, found in keys.items()},
                "nodes": nodes or {},
                "running_parents": sorted(eraser.blocked),
                "other_parents": sorted(eraser.enclosing),
                "threads_left": list(left),
                "not_reached": limits,
                **({"revision": deletion.revision} if deletion else {}),
            }
        )
        return
    cli.out.line(f"{'would erase' if nodes is None else 'erased'} {_summary(keys)}")
    for node_id, state in (nodes or {}).items():
        cli.out.line(f"node {node_id}: {state}")
    cli.out.line("not reached:")
    for limit in limits:
        cli.out.line(f"  - {limit}")
    if deletion:
        deletion.show(cli.out)


def _conclude(eraser: Eraser, nodes: Mapping[str, str]) -> None:
    if eraser.aborted:
        note("compensations or exit handlers did not finish within --grace, and were cancelled")
    if not nodes:
        note("the nodes wipe their files in the background; repeat with --wait to confirm that")
    problems = [
        f"node {node_id} is down, and keeps the data until it returns"
        if state == "down"
        else f"node {node_id} {state}"
        for node_id, state in nodes.items()
        if state not in ("wiped", _INCOMPLETE)
    ]
    if left := eraser.threads.left:
        options = _some(_option_for(one, eraser.home) for one in left)
        problems.append(
            f"{counted(len(left), 'thread')} may hold both the selected data and other people's: "
            f"check, and add {options} to erase all of it"
        )
    if eraser.blocked:
        problems.append(
            f"running parents still need selected runs ({_some(eraser.blocked)}): let them finish, "
            "or add them with --run"
        )
    if problems:
        raise CommandError("; ".join([*problems, _AGAIN]))


def _summary(keys: Mapping[str, set[str]]) -> str:
    return ", ".join([_counted(len(found), kind) for kind, found in keys.items()]) or "nothing"


def _counted(count: int, kind: str) -> str:
    singular = kind.replace("xes", "x").replace("ies", "y").removesuffix("s")
    return f"{count:,} {singular if count == 1 else kind}".replace("_", " ")


def _some(names: Iterable[str]) -> str:
    ordered = sorted(set(names))
    more = f" and {len(ordered) - _SHOWN:,} more" if len(ordered) > _SHOWN else ""
    return ", ".join(ordered[:_SHOWN]) + more
