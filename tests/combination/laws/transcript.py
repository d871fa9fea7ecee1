"""The law about conversations."""

import json


async def a_transcript_has_the_answers_in_order(trial):
    """Forks stay out of it, and a cancelled turn may leave part of an answer."""
    for tenant in trial.tenants if trial.has("chat") else ():
        runs = [run for run in trial.timetable if run.order.tenant == tenant]
        shown = await trial.origin.transcript(tenant)
        for run in runs:
            if not run.answer:
                shown.pop(run.ticket, None)
        returned = {r.ticket: json.loads(r.tasks[r.root].result) for r in runs if r.answer}
        if list(shown.items()) != list(returned.items()):
            yield f"{tenant} sees {shown}, but the turns returned {returned}"
