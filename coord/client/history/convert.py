"""Messages of the run history as the types of the client."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import replace
from typing import Any

from coord.client.history.types import HistoryGap, Run, RunAttempt, RunDetails, RunPage
from coord.client.tasks.convert import journal_entry
from coord.client.workflows.convert import event_from, workflow_from
from coord.pb import history_pb2 as pb


def run_from(run: pb.Run) -> Run:
    fields = _fields(run, labels=dict(sorted(run.labels.items())))
    del fields["preview"]
    return Run(**fields)


def gaps_from(gaps: Iterable[pb.HistoryGap]) -> tuple[HistoryGap, ...]:
    return tuple([HistoryGap(**_fields(gap)) for gap in gaps])


def attempts_from(pages: Sequence[pb.GetRunResponse]) -> list[RunAttempt]:
    return [
        RunAttempt(**_fields(one, charges=dict(sorted(one.charges.items()))))
        for page in pages
        for one in page.attempts
    ]


def page_from(reply: pb.ListRunsResponse) -> RunPage:
    runs, gaps = tuple(map(run_from, reply.runs)), tuple(gaps_from(reply.gaps))
    return RunPage(runs, reply.next_before_revision, gaps, reply.enabled)


def details_from(pages: Sequence[pb.GetRunResponse]) -> RunDetails:
    first, workflow = pages[0], None
    if first.HasField("workflow"):
        workflow = workflow_from(first.workflow, [node for page in pages for node in page.nodes])
        result = b"" if workflow.has_results else first.result
        workflow = replace(workflow, input=first.input, result=result)
    return RunDetails(
        run_from(first.run),
        first.input,
        first.result,
        tuple(attempts_from(pages)),
        tuple([journal_entry(step) for page in pages for step in page.steps]),
        dict(sorted(first.charges.items())),
        first.idempotency_key,
        workflow,
        tuple([event_from(event) for page in pages for event in page.events]),
    )


def _fields(message: Any, **others: Any) -> dict[str, Any]:
    return {one.name: getattr(message, one.name) for one in message.DESCRIPTOR.fields} | others
