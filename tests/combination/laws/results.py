"""Laws about results. Each law yields its violations."""

from coord.client import TaskState


def _was_superseded(trial, run):
    if not trial.has("supersede", "debounce") or not run.work:
        return False
    last = run.work[-1]
    return last.state is TaskState.CANCELLED and any(
        newer.create_revision > last.create_revision
        and newer.submitted_unix_ms == last.finished_unix_ms
        and trial.run_of[newer.task_id].order.tenant == run.order.tenant
        for newer in trial.work
    )


async def every_order_is_answered(trial):
    for run in trial.runs:
        if not (run.answer or run.cancelled_at or _was_superseded(trial, run)):
            yield f"{run} has no result" if run.root else f"{run} never started"
    if trial.stuck:
        yield "the operator is still waiting after ten hours"


async def an_answer_matches_its_order(trial):
    for run in trial.runs:
        if run.answer and run.answer.order != run.order:
            yield f"{run} got the answer to {run.answer.order}"


async def no_value_crosses_to_another_run(trial):
    """Only a fork has values of its source, and only a cache hit has drafts of an equal order."""
    calls = {call.text: call for call in trial.model.calls}
    for run in [run for run in trial.runs if run.answer]:
        drafts, notes = run.answer.drafts, run.answer.notes
        is_hit = any(task.cached_from for one in run.lineage for task in one.work)
        for call in [calls[text] for text in (*drafts, notes.get("advice")) if text]:
            author = trial.run_of.get(call.task_id)
            if call.order != run.answer.order or not (is_hit or author in run.lineage):
                yield f"{run} has {call.text} of {author}"
        if "ticket" in notes and notes["ticket"] != run.lineage[-1].ticket:
            yield f"{run} has read the board of {notes['ticket']}"
        for name in "echo", "batch", "approval":
            if notes.get(name, drafts[0]) != drafts[0]:
                yield f"{run} got the {name} of {notes[name]}"
        if "scan" in notes and notes["scan"] != await trial.features["large"].scan(drafts[0]):
            yield f"{run} has another large value than it stored"


async def the_output_matches_the_result(trial):
    if output := trial.features.get("output"):
        for run in trial.runs:
            streams = [output.streams[task.task_id] for task in run.executed]
            if trial.has("chat"):  # a turn also emits markers, which the chat endpoint consumes
                streams = [[one for one in each if "$chat" not in one] for each in streams]
            if run.answer and streams and run.answer.drafts not in streams:
                yield f"{run} returned {run.answer.drafts}, but streamed {streams}"


async def an_outsider_reads_nothing(trial):
    if access := trial.features.get("access"):
        for request in access.allowed:
            yield f"{request} was allowed"
