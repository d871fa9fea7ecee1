"""Lays out a run's tree as the rows of story.html. The query's `run` and `step` select a step."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from typing import NamedTuple

from coord.client.diagnosis.failures import Failure
from coord.client.diagnosis.runs import id_of
from coord.client.files.commits import is_commit
from coord.client.history.costs import CostReport, price_of, price_text
from coord.web.dashboard import formats
from coord.web.dashboard.reading import optional
from coord.web.dashboard.story import spending
from coord.web.dashboard.story.axis import Axis
from coord.web.dashboard.story.chosen import Chosen, read_chosen
from coord.web.dashboard.story.files import read_changes
from coord.web.dashboard.story.records import TaskRecord
from coord.web.dashboard.story.steps import Step
from coord.web.dashboard.story.tree import Branch, TreeReader
from coord.web.dashboard.summaries import brief
from coord.web.dashboard.timeline import Span
from coord.web.dashboard.visit import Visit


class Row(NamedTuple):
    """A line of the tree. `tone` colours its note. A link that `selects` stays on the page."""

    key: str
    depth: int
    kind: str
    label: str
    href: str
    note: str = ""
    tone: str = ""
    spans: Sequence[Span] = ()
    cost: str = ""
    selects: bool = False
    is_selected: bool = False
    detail: str = ""  # a second line: arguments, a command or a mailbox
    detail_href: str = ""


@dataclass(frozen=True, slots=True)
class Story:
    """What story.html shows. `internal` counts the entries that can be folded away."""

    root: Branch
    rows: list[Row]
    axis: Axis
    chosen: Chosen | None
    is_running: bool
    internal: int
    unfolded: bool
    fold_url: str
    first_url: str
    next_url: str
    cost: str
    cost_note: str
    url: Callable[..., str]  # of this page, with more fields


async def task_story(visit: Visit, task: TaskRecord, failure: Failure | None = None) -> Story:
    """Return the story of a task and its descendants. The cause of a `failure` is selected."""
    after = visit.number("after", 0, high=2**31) or 0
    root = await TreeReader(visit, unfolded=bool(visit.text("internal"))).of_task(task, after)
    page = partial(visit.url, "task", id=task.id, turn=task.turn)
    return await _story(visit, root, after, page, failure)


async def workflow_story(visit: Visit, run_id: str) -> Story:
    """Return the story of a workflow and its descendants."""
    root = await TreeReader(visit, unfolded=bool(visit.text("internal"))).of_workflow(run_id)
    return await _story(visit, root, 0, partial(visit.url, "workflow", id=run_id, tab="steps"))


async def _story(
    visit: Visit, root: Branch, after: int, page: Callable[..., str], failure: Failure | None = None
) -> Story:
    unfolded, runs = bool(visit.text("internal")), root.walk()
    url = partial(page, after=after or None, internal=1 if unfolded else None)
    report, cost, cost_note = await spending.add_calls(visit.client, root)
    chosen = await _choose(visit, root, failure)
    if chosen and any(one.task is chosen.task and _may_have_files(one) for one in runs):
        chosen.changes = await optional(read_changes(visit, chosen.task, chosen.step.entry)) or []
    rows = [*_Layout(visit, url, chosen, unfolded, report).rows(root, 0)]
    if cost and not rows[0].cost and report is None:  # a workflow's page has no other total
        rows[0] = rows[0]._replace(cost=cost)
    # The axis of a long run covers only this page, whose bars would otherwise be too short to see.
    spans = [span for row in rows for span in row.spans]
    covered = [step.span for step in root.steps] if root.is_paged else spans
    from_ms = min(span.from_ms for span in covered) if root.is_paged else root.from_ms
    return Story(
        root,
        rows,
        Axis(from_ms, max((span.to_ms for span in covered), default=from_ms), spans),
        chosen,
        is_running=any(not one.finished_ms for one in runs),
        internal=sum(step.is_internal for one in runs for step in one.steps),
        unfolded=unfolded,
        fold_url=url(
            internal=None if unfolded else 1, run=visit.text("run"), step=visit.text("step")
        ),
        first_url=url(after=None) if after else "",
        next_url=url(after=root.next_after) if root.next_after else "",
        cost=cost,
        cost_note=cost_note,
        url=url,
    )


def _may_have_files(run: Branch) -> bool:
    return run.is_paged or any(is_commit(one.entry) for one in run.steps)


async def _choose(visit: Visit, root: Branch, failure: Failure | None) -> Chosen | None:
    """Read the step that the query names, or else the failure's, or else the latest model call."""
    steps = [(one.task, step) for one in root.walk() if one.task for step in one.steps]
    if number := visit.number("step", 0, high=2**31):
        named = visit.text("run") or root.id, number
        steps = [(task, step) for task, step in steps if (task.id, step.entry.number) == named]
    elif failure and (entry := failure.outcome or failure.call):
        named = id_of(failure.origin), entry.number
        steps = [(task, step) for task, step in steps if (task.id, step.entry.number) == named]
    else:
        steps = [(task, step) for task, step in steps if step.kind == "model"]
    steps.sort(key=lambda pair: pair[1].span.to_ms)
    return await read_chosen(visit, *steps[-1]) if steps else None


@dataclass(frozen=True, slots=True)
class _Layout:
    visit: Visit
    url: Callable[..., str]
    chosen: Chosen | None
    unfolded: bool
    report: CostReport | None

    def rows(self, run: Branch, depth: int) -> Iterator[Row]:
        kind = "task" if run.task else "workflow"
        page = self.visit.url(kind, id=run.id, tab=None if run.task else "steps")
        note = "" if run.state == "completed" else formats.state_name(run.state)
        if run.is_cleanup and run.state == "suspended":
            note = "pending cleanup"
        if run.restart_token and not run.turn:
            note = f"{note} · latest turn".removeprefix(" · ")
        tone = "bad" if run.state == "parked" else formats.tone(run.state)
        key, cost = f"{kind} {run.id}", spending.price_of_run(run, self.report)
        is_whole = not (depth or run.restart_token or run.turn)
        if is_whole and self.report and self.report.total.calls:
            cost = "≥ " * self.report.truncated + price_text(self.report.total)
        row = Row(key, depth, kind, run.name, page if depth else "", note, tone, run.spans, cost)
        yield row._replace(detail=brief(run.task.input or b"")) if depth and run.task else row
        for _, rows in sorted(self._inside(run, depth + 1), key=lambda group: group[0]):
            yield from rows
        if depth and (run.next_after or run.lacks_children):
            label = "More steps" if run.next_after else "More children"
            yield Row(f"more {key}", depth + 1, "more", label, page)
        elif run.lacks_children:
            href = self.visit.url("runs", history=1, **{"parent" if run.task else kind: run.id})
            yield Row("more", 1, "more", "More children", href, "lists the finished ones")

    def _inside(self, run: Branch, depth: int) -> Iterator[tuple[tuple[float, ...], list[Row]]]:
        """Yield the rows of each step and child, after its start and its place in the journal."""
        shown = {child.id for child in run.children}
        for step in run.steps:
            order = step.span.from_ms, step.entry.number
            if self.unfolded or not step.is_internal:
                yield order, [self._step(run, step, depth)]
            elif (child_id := step.child_id) and child_id not in shown:
                kind = "workflow" if "-" in child_id else "task"
                href, key = self.visit.url(kind, id=child_id), f"{run.id} {step.entry.number}"
                yield order, [Row(key, depth, kind, child_id, href, "child", spans=[step.span])]
        awaited = {step.child_id: step.entry.number for step in run.steps}
        for child in sorted(run.children, key=lambda one: (len(one.id), one.id)):
            yield (child.from_ms, awaited.get(child.id, float("inf"))), [*self.rows(child, depth)]
        for node in run.waits:
            href = self.visit.url("workflow", id=run.id, node=node.label)
            kind = "approval" if node.note == "approve" else "wait"
            row = Row(href, depth, kind, node.label, href, spans=node.spans)
            yield (node.spans[0].from_ms, float("inf")), [row]

    def _step(self, run: Branch, step: Step, depth: int) -> Row:
        number, notes = step.entry.number, (step.note, "changed files" * step.has_changed_files)
        return Row(
            f"{run.id} {number}",
            depth,
            step.kind,
            step.name,
            f"{self.url(run=run.id if depth > 1 else None, step=number)}#step",
            " · ".join(filter(None, notes)) or "internal" * step.is_internal,
            _tone_of_note(step),
            [step.span],
            price_of(step.calls),
            selects=True,
            is_selected=self.chosen is not None and self.chosen.step is step,
            detail=step.mailbox or step.detail,
            detail_href=step.mailbox and self.visit.url("mailbox", name=step.mailbox),
        )


def _tone_of_note(step: Step) -> str:
    first_word = step.note.partition(" ")[0]
    return {"approved": "ok", "rejected": "bad", "": "idle"}.get(first_word, step.span.tone)
