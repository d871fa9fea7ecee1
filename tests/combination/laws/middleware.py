"""The law about middleware."""

from collections import Counter, defaultdict

_RETRIED = ("reserve", "book_draft")  # the steps that fail in `ctx.retrying`
_ERRORS = ("failed", "HTTP 500")


async def middleware_follows_each_run(trial):
    if not (seen := trial.features.get("middleware")):
        return
    if seen.open or not all(seen.uses):
        yield f"{seen.uses.count(False)} steps had no connection, and {seen.open} left theirs open"
    failed = Counter(call.task_id for call in trial.model.calls if call.outcome in _ERRORS)
    reported = Counter(task_id for task_id, name in seen.errors if name not in _RETRIED)
    callers = {call.task_id for call in trial.model.calls}
    for task_id in callers:
        if reported[task_id] != failed[task_id]:
            yield f"{task_id} had {failed[task_id]} errors, and reported {reported[task_id]}"
    requests = defaultdict(set)
    for task_id, request in seen.requests:
        if run := trial.run_of.get(task_id):
            requests[run.lineage[-1]].add(request)
    for run, found in requests.items():
        if len(found) > 1:
            yield f"{run} and its descendants had the request IDs {found}"
