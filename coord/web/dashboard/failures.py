"""The end of an explain chain for a failed run: the call that failed first, and the button that
recovers the run."""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from coord.client import JournalEntry, Task
from coord.client.diagnosis.failures import Failure, is_node
from coord.client.diagnosis.locks import lost_lock_text
from coord.client.diagnosis.runs import AnyRun, id_of, kind_of, name_of
from coord.client.runs.entries import call_name
from coord.client.tasks.recovery.retrying import has_commitments
from coord.web.dashboard import formats
from coord.web.dashboard.links import (
    LATEST_LABEL,
    Link,
    Remedy,
    redrive_remedy,
    retry_latest_remedy,
    retry_remedy,
    sentence,
)
from coord.web.dashboard.visit import Visit

_MAX_DISCARDS_SHOWN: Final = 5
_STEPS_BEFORE: Final = 50  # on the page of a long run, which has 100


def recovery(visit: Visit, failure: Failure) -> Remedy | None:
    """Return the button that recovers a run, or takes the first step toward that."""
    outcome, rerun = failure.outcome, failure.rerun
    if outcome is None or rerun is None:
        return _retry(failure, failure.retried[0]) if failure.retried else None
    label = f"Retry from {formats.gist(call_name(outcome), 40)}"
    fields = {"id": rerun.task_id, "entry": outcome.number}
    if _needs_review(failure):
        return Remedy(f"{label}…", href=visit.url("retry", **fields))
    return Remedy(label, "task/retry-from", {**fields, "reviewed": rerun.note, "stay": 1})


def latest_remedy(visit: Visit, failure: Failure) -> Remedy | None:
    """Return the button for the first command that gives a pinned run the deployed code."""
    if not failure.moved:
        return None
    if failure.is_final and failure.outcome:  # it discards entries, which needs a review
        href = visit.url("retry", id=failure.moved.task_id, entry=failure.outcome.number)
        return Remedy(f"{LATEST_LABEL}…", href=href)
    return retry_latest_remedy(failure.moved)


def failure_links(visit: Visit, failure: Failure, first: Link | None = None) -> list[Link]:
    """Return a link for each run and call on the path to a failure. `first` describes the first."""
    links = [run_link(visit, one, "It failed because of a child.") for one in failure.path[:-1]]
    links.append(run_link(visit, failure.origin, failure.error or f"It is {failure.origin.state}."))
    if first is not None:
        links[0] = replace(first, text=links[0].text) if len(links) > 1 else first
        if (
            failure.retried
            and not failure.is_final
            and (failure.outcome or len(failure.retried) > 1)
        ):
            links[0] = _with(links[0], _retry(failure, failure.top))
    if failure.call is not None and not failure.is_final:
        links.append(_step_link(visit, failure, failure.call, "This call raised the error."))
    if failure.outcome is not None:
        text = "The task failed after this outcome, and a plain retry replays it."
        if failure.is_final:
            text = "This call raised the error, and a plain retry only replays it."
        if failure.rerun is not None and not _needs_review(failure):
            steps = [f"{call_name(one)} (entry {one.number})" for one in failure.rerun.discards]
            text += f" A retry from here discards and repeats {', '.join(steps)}."
            text += failure.paid and f" {sentence(failure.paid)}"
        links.append(_step_link(visit, failure, failure.outcome, text))
    if failure.warning:
        links[-1] = replace(links[-1], text=f"{links[-1].text} {failure.warning}.")
    for task in failure.locked_out:
        links[-1] = replace(links[-1], text=f"{links[-1].text} {lost_lock_text(task.task_id)}")
    for remedy in filter(None, [recovery(visit, failure), latest_remedy(visit, failure)]):
        links[-1] = _with(links[-1], remedy)
    return [*links[:-1], replace(links[-1], root=True)]


def run_link(visit: Visit, run: AnyRun, text: str, tone: str = "bad") -> Link:
    """Return the link of a task or workflow."""
    kind, run_id, name = kind_of(run), id_of(run), name_of(run)
    subject = f"{kind.capitalize()} {run_id}" + (f" · {name}" if name else "")
    return Link(subject, text, visit.url(kind, id=run_id), tone=tone)


def _needs_review(failure: Failure) -> bool:
    """Return whether a retry does more than to repeat a few steps, so it needs its own page."""
    rerun = failure.rerun
    return rerun is None or has_commitments(rerun) or len(rerun.discards) > _MAX_DISCARDS_SHOWN


def _retry(failure: Failure, run: AnyRun) -> Remedy:
    shown = failure.path[0]
    if not isinstance(run, Task):
        if isinstance(shown, Task) and is_node(shown) and shown.workflow_id == run.workflow_id:
            return retry_remedy(shown)
        return redrive_remedy(run)
    remedy = retry_remedy(run)
    if run is shown:
        return remedy
    return replace(remedy, label="Retry run" if run is failure.top else f"Retry {run.task_id}")


def _with(link: Link, remedy: Remedy) -> Link:
    return replace(link, remedies=[remedy, *link.remedies])


def _step_link(visit: Visit, failure: Failure, entry: JournalEntry, text: str) -> Link:
    after = entry.number - _STEPS_BEFORE if entry.number > _STEPS_BEFORE else None
    page = visit.url("task", id=id_of(failure.origin), after=after, step=entry.number)
    return Link(f"Step {call_name(entry)} · entry {entry.number}", text, f"{page}#step", tone="bad")
