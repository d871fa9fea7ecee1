"""The law about regenerating an answer in a chat."""

from coord.integrations.chat import chat_app
from tests.support.chat import Call

_ACTIONS = ("effect", "approval")


async def an_answer_that_has_acted_is_not_regenerated(trial):
    """Whatever has happened to the turn, and even once its task is purged."""
    if not (trial.has("chat") and any(map(trial.has, _ACTIONS))):
        return

    async def anyone(request, conversation):
        return True

    app = chat_app(trial.program.work, authorize=anyone)
    for run in [one for one in trial.timetable if one.answer]:
        parts = [{"type": "text", "text": run.order.item}]
        message = {"id": run.ticket, "role": "user", "parts": parts}
        body = {"id": run.order.tenant, "messages": [message], "trigger": "regenerate-message"}
        call = await Call(app, "POST", "/vercel", body, "application/json")
        if "cannot be replaced" not in call.text:
            yield f"regenerating {run} got status {call.status}: {call.text[:200]}"
