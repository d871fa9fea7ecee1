"""The part of `coord task explain` and `coord workflow explain` that leads to the cause, through
children, mailbox agents and cleanups, and says what to do about it."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final, NamedTuple

from coord.cli.output import Lines
from coord.common.advice import cited, command_line, in_quotes
from coord.common.causes import (
    NOT_CAUSED_BY_CODE,
    RERUN_AFTER_LOST_LOCK,
    ReturnCause,
    keep_condition,
)
lazy from coord.client import Client, CoordError, Task, TaskState
lazy from coord.client.diagnosis import error_texts
lazy from coord.client.diagnosis.failures import (
    MAX_DEPTH,
    Failure,
    dead_offsets,
    diagnose_failure,
    failed_receiver,
    has_failed,
)
lazy from coord.client.diagnosis.releases import is_pinned
lazy from coord.client.diagnosis.runs import AnyRun, described, id_of, read_run
lazy from coord.client.diagnosis.waits import find_held_descendant
lazy from coord.client.mailboxes.types import MAILBOX_LABEL
lazy from coord.client.tasks.paid_steps import paid_notice
lazy from coord.client.tasks.parked import (
    can_help,
    changes_unfinished_effect,
    consequences,
    is_resolvable,
    reason_text,
)

_MAX_CONSEQUENCES: Final = 12
_REMOVE_REPEATABLE: Final = "other runs may then repeat it too, so remove that option afterwards"


class Cause(NamedTuple):
    """What to add to an explanation, for people and for programs."""

    facts: dict[str, object]
    json: dict[str, Any]

    def advising(self, advice: str) -> Cause:
        if not advice:
            return self
        return Cause(self.facts | {"what to do": Lines(advice)}, self.json | {"advice": advice})


async def find_cause(client: Client, run: AnyRun | None, depth: int = 0) -> Cause:
    """Return the first failure of a run, or the descendant that holds it up."""
    if run is None or depth > MAX_DEPTH:
        return Cause({}, {})
    if run.finished and (cleanup := await _of_cleanup(client, run, depth)):
        own = (await _of_failure(client, run, depth)) if has_failed(run) else Cause({}, {})
        facts = own.facts | {"cleanup": cleanup[0]}
        return Cause(facts, own.json).advising(cleanup[1])
    if has_failed(run):
        return await _of_failure(client, run, depth)
    if isinstance(run, Task) and run.parked:
        return Cause({}, {}).advising(await _decisions(client, run))
    if run.finished or (held := await find_held_descendant(client, run)) is None:
        return Cause({}, {})
    facts = {"held up by": held.summary, "called by": _callers(held.path)}
    cause = Cause(facts, {"held_up_by": held.as_json()})
    return cause.advising(await _decisions(client, held.path[-1]))


async def _of_failure(client: Client, run: AnyRun, depth: int) -> Cause:
    failure = await diagnose_failure(client, run)
    advice, facts = await _redrive(client, failure) or _advice(failure), dict[str, object]()
    if len(failure.path) > 1 or failure.place:
        facts = {"failed first": failure.summary, "called by": _callers(failure.path)}
    for command in failure.reruns:
        advice += (
            f";\nonce it is parked for its lost lock, {in_quotes(command)} {RERUN_AFTER_LOST_LOCK}"
        )
    is_of_command = error_texts.exception_types(failure.error) == ["CommandFailedError"]
    if failure.commands and not failure.outcome and is_of_command:
        advice += (
            ";\nif an earlier step is out of date, such as a clone, retry"
            f" {id_of(failure.origin)} with --from and that step's entry in its journal"
        )
    if failure.paid:
        advice += f";\nin a retry from that step, {failure.paid}"
    if failure.warning:
        advice = f"{failure.warning}:\n{advice}"
    if agent := await failed_receiver(client, failure.origin):
        inner = await find_cause(client, agent, depth + 1)
        if has_failed(agent) and failure.commands and await dead_offsets(client, agent) == []:
            advice = f"its request is no longer a dead letter; once it has a reply:\n{advice}"
        elif first := inner.json.get("advice"):
            facts = {"request to": described(agent), "parked": reason_text(agent)} | inner.facts
            facts.pop("called by", None)
            then = f"once it has replied, explain {id_of(run)} again"
            advice = f"repair {agent.task_id} first, which owes the reply:\n{first};\n{then}"
        elif not agent.finished and failure.commands:
            advice = f"once {agent.task_id} has replied:\n{advice}"
    cause = Cause(facts, {"first_failure": failure.as_json(), "advice": advice})
    return cause.advising(advice) if failure.commands or isinstance(run, Task) else cause


async def _redrive(client: Client, failure: Failure) -> str:
    """Return the advice for an agent's instance that a retry cannot resume, or ""."""
    top = failure.top
    if not isinstance(top, Task) or MAILBOX_LABEL not in top.labels:
        return ""
    dead = await dead_offsets(client, top)
    if top.error_cause == "AGENT_CONTINUED" or (top.state is TaskState.DEAD and dead == []):
        return f"nothing: {top.task_id} has no dead letters left, so a retry would not run it"
    if (
        failure.commands
        or (await client.tasks.explain(top.task_id)).lead.remedy != "REDRIVE_MAILBOX"
    ):
        return ""
    mailbox = top.labels[MAILBOX_LABEL]
    offsets = [("--offset", str(one)) for one in dead or ()] or [("--offset", "N")]
    redrive = command_line("coord mailbox redrive", mailbox, *offsets, ("--repeat-effects", True))
    discard = command_line("coord mailbox discard", mailbox, *offsets)
    return (
        f"the agent has continued without {top.task_id}, so only you can decide:\n"
        "if its effects, sends and children may be repeated, deploy any fix and run"
        f" {in_quotes(redrive)};\n"
        f"otherwise give up its message with {in_quotes(discard)}"
    )


async def _of_cleanup(client: Client, run: AnyRun, depth: int) -> tuple[str, str] | None:
    """Return the cleanup that needs an operator, in words, and the advice for it."""
    children = run.relatives.children if isinstance(run, Task) else ()
    for child in children:
        if child.cleanup and (child.state == "dead" or not child.finished):
            cleanup = await read_run(client, "task", child.id)
            cause = await find_cause(client, cleanup, depth + 1)
            if isinstance(cleanup, Task) and "advice" in cause.json:
                why = reason_text(cleanup) or cleanup.last_error.partition("\n")[0]
                said = cause.facts.get("failed first") or cause.facts.get("held up by")
                return str(said or f"{described(cleanup)}: {why}"), cause.json["advice"]
    return None


def _callers(path: Sequence[AnyRun]) -> Lines:
    return Lines("\n".join([described(one) for one in reversed(path[:-1])]))


def _in_order(commands: Sequence[str]) -> str:
    return ", then\n".join(map(in_quotes, commands))


def _advice(failure: Failure) -> str:
    top, retry, fix = failure.top, _in_order(failure.commands), _in_order(failure.fix_commands)
    if not retry and not top.workflow_id:
        why = "would only replay that failure" if failure.acted_on else "would be refused now"
        return f"a retry of {id_of(top)} {why}, but you can submit a new task"
    if not retry:  # whether it can run again depends on its workflow
        return f"{cited('coord workflow explain', top.workflow_id)} shows how to continue"
    if failure.has_unknown_effect:
        return (
            "only you can decide whether that effect has happened, so check the other system:\n"
            f"if it has not, deploy the effect with repeatable=True, and run {fix}"
            f" ({_REMOVE_REPEATABLE});\n"
            f"if it has, deploy a handler that catches this error, and run {fix}"
        )
    if failure.outcome is not None and not failure.is_final:
        latest = " (add --latest if that step needs your fix)" if failure.moved else ""
        return (
            "only you can decide whether that outcome was at fault:\n"
            f"if it was, {retry} discards that outcome, and continues the run{latest};\n"
            f"if you have fixed the code or a service instead, {fix} keeps every outcome"
        )
    advice = f"{retry} {_effect_of_retry(failure)}".rstrip()
    if fix == retry:
        return advice
    return (
        f"if you have fixed the code, {fix} retries on the deployed release;\n"
        f"with the old code, {advice}"
    )


def _effect_of_retry(failure: Failure) -> str:
    if len(failure.commands) > 1:
        return ""
    if failure.is_final:
        return "runs that step again; a plain retry only replays its failure"
    if failure.top is not failure.origin:
        return "retries the whole run, and repeats nothing that succeeded"
    return "retries it with fresh attempts" if isinstance(failure.top, Task) else "resumes it"


async def _decisions(client: Client, task: AnyRun) -> str:
    """Return the decisions that can continue a parked task, each with its preview, or ""."""
    if not isinstance(task, Task) or not is_resolvable(task):
        return ""
    try:
        change = await client.tasks.preview_resolve(task.task_id)
    except CoordError:  # it has continued meanwhile, or its worker left no note
        return ""
    paid = await paid_notice(client, change)

    def choice(condition: str, *, rerun: bool) -> str:
        lines = consequences(change, rerun=rerun)
        if len(lines) > _MAX_CONSEQUENCES:
            lines[_MAX_CONSEQUENCES:] = ["and more, which --dry-run lists"]
        lines += [paid] if rerun and paid else []
        command = command_line(
            "coord task resolve", task.task_id, ("--rerun", rerun), ("--keep", not rerun)
        )
        return "\n  ".join([f"{condition}run {in_quotes(command)}:", *lines])

    if change.cause == ReturnCause.REPEATABLE_EFFECT:
        return choice("", rerun=True)
    choices, is_old = [], change.cause == ReturnCause.STALE_OUTCOME
    if changes_unfinished_effect(change):
        latest = command_line("coord task retry", task.task_id, ("--latest", True))
        move = f" run {in_quotes(latest)}," if is_pinned(task) else ""
        choices.append(
            "if the effect has not happened, and the handler did not catch its failure, deploy it"
            f" with repeatable=True,{move} and explain this task again ({_REMOVE_REPEATABLE})"
        )
    if can_help(change, rerun=False, is_named=True):
        since = " after the other holder, or no write depends on them" if is_old else ""
        choices.append(choice(f"{keep_condition(change.cause)}{since}, ", rerun=False))
    is_lock = change.cause == ReturnCause.LOST_LOCK
    may_help = change.discards or change.passes or change.signals or not choices
    if may_help and can_help(change, rerun=True, is_named=True):
        when = "the steps may be repeated" if is_old else "the changed calls must run again"
        when = "the block may be repeated" if is_lock else when
        choices.append(choice(f"if {when}, ", rerun=True))
    changed = "a setting or a library" if is_pinned(task) else "the code"
    undo = "" if change.cause in NOT_CAUSED_BY_CODE else f"undo any change to {changed}, or "
    cancel = command_line("coord task cancel", task.task_id)
    last = f"otherwise {undo}end the run with {in_quotes(cancel)}"
    return "\n".join(["only you can decide how it continues:", *choices, last]) if choices else ""
