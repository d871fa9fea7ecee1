"""`coord task bulk` and `coord workflow bulk`: cancel, retry or delete by filter."""

from __future__ import annotations

import asyncio
import inspect
import signal
import sys
import threading
from collections.abc import Callable, Sequence
from contextlib import nullcontext
from dataclasses import asdict, replace
from typing import Annotated, Any, Final

import typer

from coord.cli.amounts import AMOUNT
from coord.cli.deletions import Deletion, deleting
from coord.cli.exits import USAGE, CommandError, explain
from coord.cli.filters import (
    Error,
    Labels,
    Name,
    Queue,
    Since,
    States,
    Type,
    Until,
    task_filter,
    workflow_filter,
)
from coord.cli.output import note
from coord.cli.remote import Remote, group, remote
from coord.cli.values import reason_option
from coord.cli.workflows.options import WhereOption
from coord.common.advice import command_line
from coord.common.terminal.options import whole
from coord.common.terminal.progress import progress_bar
from coord.common.terminal.text import counted
from coord.common.textfiles import read_lines, standard_input
lazy from coord.client import (
    BulkAction,
    BulkPlan,
    BulkProgress,
    CoordError,
    TaskFilter,
    WorkflowFilter,
)
lazy from coord.client.diagnosis.latest import check_latest, parked_matches, retry_latest_batches
lazy from coord.client.diagnosis.locks import bulk_retry_notice

task_app = group("bulk", "Cancel, retry, delete or prioritize all tasks that match a filter.")
workflow_app = group("bulk", "Cancel, retry or delete all workflows that match a filter.")

_PARKED: Final = "parked"
_SAMPLE: Final = 10
_PAST: Final = {
    "cancel": "cancelled",
    "retry": "retried",
    "delete": "deleted",
    "prioritize": "changed",
}
_DESTRUCTIVE: Final = {"cancel": "cancellation", "delete": "deletion"}
_TASK_HELP: Final = {
    BulkAction.CANCEL: "Cancel the unfinished tasks that match.",
    BulkAction.RETRY: (
        "Requeue the dead and cancelled tasks that match, with fresh attempts.\n\nWith --latest, it"
        " also moves the pinned tasks that are parked. --state parked selects only those."
    ),
    BulkAction.DELETE: "Delete the finished tasks that match, and free their idempotency keys.",
}
_WORKFLOW_HELP: Final = {
    BulkAction.CANCEL: "Cancel the running and paused workflows that match.",
    BulkAction.RETRY: "Resume the failed and timed-out workflows that match.",
    BulkAction.DELETE: "Delete the finished workflows that match, with their tasks.",
}
_DETAILS: Final = (
    "The command counts the matches and asks for confirmation. It skips runs that were created "
    "after the count, or that no longer match the filter."
)


AllQueues = Annotated[bool, typer.Option("--all", help="Include every queue.")]
Reason = Annotated[
    str, reason_option("Reason to record with a cancellation or a workflow's retry.", 1_024)
]
DryRun = Annotated[bool, typer.Option("--dry-run", help="Count the matches and change nothing.")]
Yes = Annotated[bool, typer.Option("--yes", "-y", help="Do not ask for confirmation.")]
Latest = Annotated[
    bool,
    typer.Option(
        "--latest",
        help="First move a pinned run and its failed descendants to the current release.",
    ),
]
Revision = Annotated[
    int | None,
    whole(
        "--revision",
        low=1,
        high=AMOUNT,
        help="Cover only what existed at this revision, from a dry run or an interrupted command.",
        show_default="now",
    ),
]


def _add_task_command(action: BulkAction) -> None:
    async def command(
        cli: Remote,
        queue: Queue = None,
        everywhere: AllQueues = False,
        state: States = None,
        kind: Type = None,
        label: Labels = None,
        error: Error = None,
        since: Since = None,
        until: Until = None,
        reason: Reason = "",
        revision: Revision = None,
        dry_run: DryRun = False,
        yes: Yes = False,
        latest: Latest = False,
    ) -> None:
        if action is BulkAction.RETRY and _PARKED in (state or ()) and not latest:
            raise CommandError("a retry changes a parked task only with --latest", USAGE)
        others = [one for one in state or () if not (latest and one == _PARKED)]
        check_scope(queue, everywhere, "--queue")
        where = task_filter(queue, others, kind, label, error, since, until)
        await execute(
            cli,
            action,
            replace(where, ids=[]) if state and not others else where,
            revision or 0,
            reason,
            dry_run=dry_run,
            yes=yes,
            latest=latest,
            with_parked=latest and _PARKED in (state or [_PARKED]),
        )

    if action is not BulkAction.RETRY:
        parameters = inspect.signature(command, eval_str=True).parameters.values()
        others = [one for one in parameters if one.name != "latest"]
        vars(command)["__signature__"] = inspect.Signature(others)
    _register(task_app, action, command, _TASK_HELP[action])


def _add_workflow_command(action: BulkAction) -> None:
    async def command(
        cli: Remote,
        name: Name = None,
        everywhere: Annotated[
            bool, typer.Option("--all", help="Include every definition.")
        ] = False,
        state: States = None,
        conditions: WhereOption = None,
        error: Error = None,
        since: Since = None,
        until: Until = None,
        reason: Reason = "",
        revision: Revision = None,
        dry_run: DryRun = False,
        yes: Yes = False,
    ) -> None:
        check_scope(name, everywhere, "--name")
        where = workflow_filter(name, state, conditions, error, since, until)
        await execute(cli, action, where, revision or 0, reason, dry_run=dry_run, yes=yes)

    _register(workflow_app, action, command, _WORKFLOW_HELP[action])


def _register(app: typer.Typer, action: str, command: Callable[..., Any], summary: str) -> None:
    command.__doc__ = f"{summary}\n\n{_DETAILS}"
    remote(app, str(action))(command)


def check_scope(name: str | None, everywhere: bool, flag: str) -> None:
    """Raise CommandError unless an action either names its queue or definition, or has --all."""
    if (name is not None) == everywhere:
        raise CommandError(f"pass either {flag} or --all", USAGE)


async def execute(
    cli: Remote,
    action: BulkAction,
    where: TaskFilter | WorkflowFilter,
    revision: int,
    reason: str,
    *,
    dry_run: bool,
    yes: bool,
    priority: int | None = None,
    latest: bool = False,
    with_parked: bool = False,
) -> None:
    """Count the matches, ask for confirmation, apply the action and report the result."""
    async with cli.client() as client:
        with progress_bar("counting", None):
            plan = await client.bulk.count(action, where, revision=revision, priority=priority)
            lost_locks, parked = "", []
            if plan.count and action is BulkAction.RETRY and isinstance(where, TaskFilter):
                lost_locks = await bulk_retry_notice(client, where, latest=latest)
            if with_parked and isinstance(where, TaskFilter):
                parked = await parked_matches(client, where, plan.revision)
                sample = (*plan.sample, *parked)[:_SAMPLE]
                plan = replace(plan, count=plan.count + len(parked), sample=sample)
            moves = await check_latest(client, plan, parked) if latest and plan.count else ""
    if not cli.out.is_json:
        for line in _plan_lines(plan):
            cli.out.line(line)
    included = f"This includes {counted(len(parked), 'parked task')}." if parked else ""
    for notice in filter(None, [included, lost_locks, moves]):
        note(notice)
    result, change = BulkProgress(plan.count), None
    if plan.count and not dry_run:
        if not yes:
            verb = action.capitalize() if priority is None else "Change"
            confirm(cli, f"{verb} {_runs(plan, plan.count)}")
        result, change = await _run(cli, plan, reason, parked, latest=latest)
    _report(cli, plan, result, change, dry_run=dry_run)


def _runs(plan: BulkPlan, count: int) -> str:
    return counted(count, "task" if isinstance(plan.filter, TaskFilter) else "workflow")


def _plan_lines(plan: BulkPlan) -> list[str]:
    more = ", ..." if plan.count > len(plan.sample) else ""
    sample = f": {', '.join(plan.sample)}{more}" if plan.sample else ""
    verb = plan.action if plan.priority is None else f"set to priority {plan.priority}"
    lines = [f"{_runs(plan, plan.count)} to {verb}{sample}"]
    return lines + [f"{_runs(plan, n)} excluded: {why}" for why, n in sorted(plan.excluded.items())]


def confirm(cli: Remote, question: str) -> None:
    """Ask a question, and raise CommandError unless the answer is yes."""
    cli.out.flush()
    sys.stderr.write(f"{question}? [y/N] ")
    sys.stderr.flush()
    # The event loop's handler of Ctrl-C would not interrupt the read.
    previous = signal.signal(signal.SIGINT, signal.default_int_handler) if _is_main() else None
    try:
        _, answer = next(read_lines(standard_input()), (0, None))
    finally:
        if previous is not None:
            signal.signal(signal.SIGINT, previous)
    if answer is None:
        note("")
        raise CommandError("no answer, so nothing was changed; pass --yes to confirm", USAGE)
    if answer.strip().lower() not in {"y", "yes"}:
        raise CommandError("not confirmed, so nothing was changed")


def _is_main() -> bool:
    return threading.current_thread() is threading.main_thread()


async def _run(
    cli: Remote, plan: BulkPlan, reason: str, parked: Sequence[str], *, latest: bool
) -> tuple[BulkProgress, Deletion | None]:
    last, past = BulkProgress(plan.count), _PAST[plan.action]
    noun = _DESTRUCTIVE.get(plan.action)

    def remedy() -> str:
        return (
            f"at least {_runs(plan, last.changed)} {past} so far; to continue, "
            f"repeat the command with {command_line('', ('--revision', plan.revision))}"
        )

    try:
        async with (
            cli.client() as client,
            deleting(cli, client, noun) if noun else nullcontext() as change,
        ):
            if latest:
                batches = retry_latest_batches(client, plan, parked)
            else:
                batches = client.bulk.run_batches(plan, reason=reason)
            with progress_bar(f"0 of {plan.count:,} {past}", plan.count) as show:
                async for last in batches:
                    text = f"{last.changed:,} of {last.total:,} {past}"
                    show(last.changed + last.failed, text, last.total)
    except CoordError as error:
        if error.definite and not error.retryable and not last.changed:
            raise
        explained = explain(error)
        raise CommandError(f"{explained}; {remedy()}", explained.code) from error
    except asyncio.CancelledError:
        note(f"interrupted; {remedy()}")
        raise
    return last, change


def _report(
    cli: Remote, plan: BulkPlan, result: BulkProgress, change: Deletion | None, *, dry_run: bool
) -> None:
    if cli.out.is_json:
        cli.out.json(
            {
                "action": str(plan.action),
                "dry_run": dry_run,
                "revision": plan.revision,
                "count": plan.count,
                "sample": list(plan.sample),
                "excluded": dict(plan.excluded),
                "changed": result.changed,
                "skipped": result.skipped,
                "failed": result.failed,
                "failures": [asdict(one) for one in result.failures],
                **({"first_revision": change.revision} if change else {}),
            }
        )
    elif dry_run:
        cli.out.line(f"dry run at revision {plan.revision}: nothing was changed")
    elif plan.count:
        for failure in result.failures:
            cli.out.line(f"{failure.id}: {failure.message}")
        skipped = f", {result.skipped:,} had changed" if result.skipped else ""
        cli.out.line(f"{_runs(plan, result.changed)} {_PAST[plan.action]}{skipped}")
        if change:
            change.show(cli.out)
    if result.failed:
        raise CommandError(f"{_runs(plan, result.failed)} could not be {_PAST[plan.action]}")


for _action in _TASK_HELP:
    _add_task_command(_action)
    _add_workflow_command(_action)
