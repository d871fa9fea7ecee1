"""`coord task`: the tasks, from their submission to their end."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import replace
from typing import Annotated

import typer

from coord.cli import filters
from coord.cli.amounts import AMOUNT
from coord.cli.causes import find_cause
from coord.cli.exits import CommandError
from coord.cli.history.views import FromHistory, pointing_to_history, show_run
from coord.cli.holdings.claims import claim, complete, fail, release, renew
from coord.cli.output import Lines, note
from coord.cli.remote import Remote, group, remote
from coord.cli.staleness import AtMost, HoweverOld, age_json, show_age, staleness
from coord.cli.tasks.approvals import approvals, approve, reject, warn_if_approval
from coord.cli.tasks.bulk_actions import task_app
from coord.cli.tasks.follow import follow
from coord.cli.tasks.priority import set_priority
from coord.cli.tasks.recorded.export import export
from coord.cli.tasks.recorded.files import files
from coord.cli.tasks.recorded.journal import journal
from coord.cli.tasks.resolve import parked, resolve
from coord.cli.tasks.retry import retry
from coord.cli.tasks.submit import submit
from coord.cli.tasks.task_types import types
from coord.cli.tasks.views import (
    ROOT_ROW,
    ROW,
    awaited_cells,
    awaited_json,
    explanation_facts,
    explanation_json,
    task_facts,
    task_json,
    task_row,
)
from coord.cli.tasks.wait import LONGEST_WAIT_MS, report_ends, wait_for
from coord.cli.values import json_argument, payload_argument, reason_option
from coord.common.terminal.options import whole
from coord.common.terminal.text import counted
lazy from coord.client import (
    BulkAction,
    BulkPlan,
    Client,
    CoordError,
    NotFoundError,
    Task,
    TaskExplanation,
    TaskFilter,
    TaskState,
)
lazy from coord.client.diagnosis.failures import has_failed
lazy from coord.client.diagnosis.locks import bulk_retry_notice
lazy from coord.client.diagnosis.notable import is_notable
lazy from coord.client.diagnosis.releases import with_libraries
lazy from coord.client.diagnosis.retries import find_retries, summary_with
lazy from coord.client.diagnosis.stalls import with_stall
lazy from coord.client.tasks.listing import awaited_by_roots

app = group("task", "Tasks: submit, inspect, follow, wait for, cancel and retry.")

_COUNT_MS = 2_000

TaskId = Annotated[str, typer.Argument(metavar="TASK", help="Task id, such as t17.")]


remote(app, "submit")(submit)
remote(app, "types")(types)
remote(app, "follow")(follow)


@remote(app, "wait")
async def wait_command(
    cli: Remote,
    task_ids: Annotated[list[str], typer.Argument(metavar="TASK...", help="Task ids.")],
    wait_ms: Annotated[
        int | None,
        whole(
            "--wait-ms",
            low=1,
            high=LONGEST_WAIT_MS,
            help="Maximum time to wait.",
            show_default="no limit",
        ),
    ] = None,
) -> None:
    """Wait until all of the given tasks have finished.

    Exit with 0 if all completed, or with 1 if any is dead, cancelled or not finished in time."""
    async with cli.client() as client:
        tasks = await wait_for(cli, client, list(dict.fromkeys(task_ids)), wait_ms)
    report_ends(cli, tasks, wait_ms)


@remote(app, "get")
async def get(
    cli: Remote,
    task_id: TaskId,
    stale: HoweverOld = False,
    max_stale_ms: AtMost = None,
    history: FromHistory = False,
) -> None:
    """Show one task."""
    allowed = staleness(stale, max_stale_ms)
    if history:
        await show_run(cli, task_id, "task", allowed)
        return
    async with cli.client() as client, pointing_to_history(client, "task", task_id, allowed):
        task = await client.tasks.get(task_id, omit_large=not cli.out.is_json, stale=allowed)
        why = await _explained(client, task) if allowed is None and not cli.out.is_json else None
    if cli.out.is_json:
        cli.out.json({**task_json(task), **age_json(allowed)})
    else:
        locks = [one.name for one in why.blocked_by if one.kind == "lock"] if why else []
        notable = {"explanation": why.summary if why and is_notable(why) else ""}
        cli.out.facts(task_facts(task, locks) | notable)
    show_age(allowed)


@remote(app, "find")
async def find(
    cli: Remote,
    key: Annotated[str, typer.Argument(metavar="KEY", help="The task's idempotency key.")],
    queue: Annotated[
        str, typer.Option("--queue", "-q", metavar="QUEUE", help="The task's queue.")
    ] = "default",
) -> None:
    """Print the ID of the task that has an idempotency key. Exit with 1 if there is none."""
    async with cli.client() as client:
        task_id = await client.tasks.find(queue, key)
    if task_id is None:
        raise CommandError(
            f"no task in queue {queue!r} has the key {key!r}: check --queue, or look for an "
            "expired key's run with `coord history list`"
        )
    if cli.out.is_json:
        cli.out.json({"task_id": task_id})
    else:
        cli.out.line(task_id)


async def _explained(client: Client, task: Task) -> TaskExplanation | None:
    """This needs a leader. Return None if the task was purged meanwhile."""
    with suppress(NotFoundError):
        return await client.tasks.explain(task.task_id)
    return None


@remote(app, "list")
async def list_tasks(
    cli: Remote,
    queue: filters.Queue = None,
    state: filters.TaskStates = None,
    kind: filters.Type = None,
    label: filters.Labels = None,
    error: filters.Error = None,
    since: filters.Since = None,
    until: filters.Until = None,
    limit: Annotated[
        int, whole("--limit", low=1, high=10_000, help="Maximum number of results.")
    ] = 100,
    after: Annotated[str, typer.Option(metavar="TASK", help="Show only tasks after this id.")] = "",
    roots: Annotated[
        bool,
        typer.Option(
            "--roots",
            help="Show only outermost tasks, without children or workflow nodes, and what each "
            "waits for.",
        ),
    ] = False,
    stale: HoweverOld = False,
    max_stale_ms: AtMost = None,
) -> None:
    """List tasks in order of submission.

    For `--state` and JSON, a parked task is usually `ready`. To see which of a tenant's runs are
    waiting, and for what: `--roots --state suspended --state ready --state scheduled --label
    tenant=acme`."""
    where = filters.task_filter(queue, state, kind, label, error, since, until)
    allowed = staleness(stale, max_stale_ms)
    async with cli.client() as client:
        tasks = await client.tasks.list(
            where=where,
            roots=roots,
            limit=limit + 1,
            after=after,
            omit_large=not cli.out.is_json,
            stale=allowed,
        )
        before = tasks[limit].task_id if len(tasks) > limit else ""
        awaited = (
            await awaited_by_roots(client, tasks[:limit], where=where, before=before, stale=allowed)
            if roots
            else None
        )
    tasks = cli.cut(tasks, limit, lambda last: ("--after", last.task_id))
    if cli.out.is_json:
        shown = [{**task_json(task), **awaited_json(task, awaited)} for task in tasks]
        cli.out.json({"tasks": shown, **cli.more_json, **age_json(allowed)})
    else:
        is_filtered = where != TaskFilter() or after or roots
        nothing = "no matching tasks" if is_filtered else "no tasks"
        rows = [(*task_row(task), *awaited_cells(task, awaited)) for task in tasks]
        cli.out.table(ROOT_ROW if roots else ROW, rows, nothing)
    show_age(allowed)


@remote(app, "cancel")
async def cancel(
    cli: Remote,
    task_id: TaskId,
    reason: Annotated[str, reason_option("Reason to record with the task.")] = "",
) -> None:
    """Cancel an unfinished task, or a dead one that has pending cleanups or paused children."""
    async with cli.client() as client:
        state = await client.tasks.cancel(task_id, reason=reason)
    report_state(cli, task_id, str(state))


@remote(app, "pause")
async def pause(cli: Remote, task_id: TaskId) -> None:
    """Pause a task and its descendants. Running steps finish, and nothing new starts."""
    async with cli.client() as client:
        state = await client.tasks.pause(task_id)
    report_state(cli, task_id, str(state) if cli.out.is_json else "paused")


@remote(app, "resume")
async def resume(cli: Remote, task_id: TaskId) -> None:
    """Resume a paused task."""
    async with cli.client() as client:
        state = await client.tasks.resume(task_id)
    report_state(cli, task_id, str(state))


remote(app, "priority")(set_priority)
remote(app, "approvals")(approvals)
remote(app, "approve")(approve)
remote(app, "reject")(reject)


@remote(app, "signal")
async def signal(
    cli: Remote,
    task_id: TaskId,
    name: Annotated[str, typer.Argument(metavar="NAME", help="Signal name.")],
    value: Annotated[
        str,
        typer.Option(
            metavar="TEXT|@FILE|-",
            help="Signal value, as JSON or plain text. @FILE reads a file, and - reads standard "
            "input.",
            show_default="null",
        ),
    ] = "",
    signal_id: Annotated[
        str,
        typer.Option(
            "--id",
            metavar="ID",
            help="Deduplication id. A second signal with the same id is ignored.",
        ),
    ] = "",
) -> None:
    """Send a signal to a task whose handler receives it with `ctx.wait`.

    If the handler is not waiting yet, the signal is buffered."""
    async with cli.client() as client:
        woken = await client.tasks.signal(
            task_id, name, json_argument(value, "--value") or b"null", signal_id=signal_id
        )
        if not woken:
            await warn_if_approval(client, task_id, name)
    if cli.out.is_json:
        cli.out.json({"task_id": task_id, "signal": name, "woken": woken})
    else:
        cli.out.line(f"{task_id} {'resumes' if woken else 'has the signal'}")


remote(app, "retry")(retry)


@remote(app, "fork")
async def fork(
    cli: Remote,
    task_id: TaskId,
    after: Annotated[
        int,
        whole(
            "--after",
            high=AMOUNT,
            help="Keep the journal up to this entry, as numbered by 'coord task journal'.",
        ),
    ],
    payload: Annotated[
        str | None,
        typer.Option(metavar="TEXT|@FILE|-", help="Replace the payload.", show_default="unchanged"),
    ] = None,
    idempotency_key: Annotated[
        str, typer.Option(metavar="KEY", help="Repeating the fork with this key changes nothing.")
    ] = "",
) -> None:
    """Submit a copy of a task that keeps the start of its journal, and print its id.

    The steps and effects recorded there are not repeated."""
    data = None if payload is None else payload_argument(payload)
    async with cli.client() as client:
        task = await client.tasks.fork(
            task_id, after=after, payload=data, idempotency_key=idempotency_key
        )
    if data is not None and after:
        note("copied effects and steps with a key keep their outcomes from the old payload")
    if cli.out.is_json:
        cli.out.json({"task_id": task.task_id, "existed": task.existed})
    else:
        cli.out.line(task.task_id)


@remote(app, "redrive")
async def redrive(
    cli: Remote,
    queue: Annotated[str, typer.Argument(metavar="QUEUE")],
    limit: Annotated[
        int, whole("--limit", low=1, high=10_000, help="Maximum number of tasks to requeue.")
    ] = 1_000,
) -> None:
    """Requeue the dead tasks of a queue with fresh attempts. This never resumes a workflow."""
    async with cli.client() as client:
        dead, where = None, TaskFilter(queue=queue, states=[TaskState.DEAD])
        with suppress(CoordError):  # the count only explains the outcome
            dead = await client.bulk.count(BulkAction.RETRY, where, timeout_ms=_COUNT_MS)
        lost_locks = await bulk_retry_notice(client, where)
        count = await client.tasks.redrive(queue, limit=limit)
    if cli.out.is_json:
        cli.out.json({"queue": queue, "redriven": count})
    else:
        cli.out.line(f"{counted(count, 'task')} requeued in {queue}")
    if lost_locks and count:
        note(lost_locks)
    if dead is not None:
        _report_still_dead(dead, count, limit)


def _report_still_dead(dead: BulkPlan, requeued: int, limit: int) -> None:
    """`dead` was counted before the redrive, so tasks that have died again are not reported."""
    for why, count in sorted(dead.excluded.items()):
        note(f"{counted(count, 'task')} still dead: {why}")
    if (left := dead.count - requeued) <= 0:
        return
    why = "a schedule's overlap policy allows one run at a time; repeat when it has finished"
    if dead.count + sum(dead.excluded.values()) > limit:
        why = f"only the oldest {limit:,} were considered; repeat the command, or raise --limit"
    note(f"{counted(left, 'task')} still dead: {why}")


@remote(app, "explain")
async def explain(cli: Remote, task_id: TaskId) -> None:
    """Explain why a task is not running, or why it is dead and what you can do about it.

    The command follows children, workflows, requests and cleanups to the call that failed first,
    or to the task that holds up the run."""
    async with cli.client() as client:
        found, task = await client.tasks.explain(task_id), None
        has_cause = "PARKED" in found.reasons or any(b.kind == "agent" for b in found.blocked_by)
        has_cause |= found.state in {TaskState.DEAD, TaskState.CANCELLED}
        if has_cause or found.relatives.children:
            task = await client.tasks.get(task_id, omit_payload=True, omit_large=True)
        cause = await find_cause(client, task)
        found = await with_libraries(client, task_id, await with_stall(client, task_id, found))
        retries = await find_retries(client, task_id, found)
    if retries:
        found = replace(found, summary=summary_with(found, retries))
        cause.facts["retrying"] = Lines("\n".join(one.summary for one in retries))
        cause.json["retrying"] = [one.as_json() for one in retries]
    task = task if task is not None and has_failed(task) else None
    if cli.out.is_json:
        cli.out.json(explanation_json(task_id, found, task) | cause.json)
    else:
        cli.out.line(found.summary)
        cli.out.facts(cause.facts | explanation_facts(found, task))


remote(app, "journal")(journal)
remote(app, "export")(export)
remote(app, "files")(files)
remote(app, "parked")(parked)
remote(app, "resolve")(resolve)
remote(app, "claim")(claim)
remote(app, "renew")(renew)
remote(app, "complete")(complete)
remote(app, "fail")(fail)
remote(app, "release")(release)
app.add_typer(task_app)


def report_state(cli: Remote, task_id: str, state: str) -> None:
    if cli.out.is_json:
        cli.out.json({"task_id": task_id, "state": state})
    else:
        cli.out.line(f"{task_id} {state}")
