"""Chat turns. Each tenant has one conversation, and each order is a message in it."""

import json
from dataclasses import asdict
from itertools import pairwise

from agentnode import key
from coord.integrations.chat import chat_task
from tests.combination.parts import Origin
from tests.combination.world import Order


class ChatTurn(Origin):
    name = "chat"
    brings = ("ordered",)
    labels = {"tenant": key("conversation")}
    impossible = {
        **dict.fromkeys(("cache", "debounce", "key", "supersede"), "@chat_task refuses the option"),
        "commit": "a chat task returns only text",
    }

    def declare(self, program):
        options = program.options | {"conversations": "desk"}
        if options["concurrency"].strategy == "ordered":  # as every conversation is
            del options["concurrency"]

        @chat_task(program.agent, labels=self.labels, **options)
        async def work(ctx, turn):
            result = await program.serve(ctx, Order(turn.conversation, turn.text))
            return result if result.publishes else json.dumps(asdict(result.value))

        program.work = work

    async def start(self, run):
        task = await self.trial.program.work.submit(run.order.tenant, run.order.item, run.ticket)
        run.root = task.task_id

    async def result(self, run):
        text = await super().result(run)
        return text and json.loads(text[text.index("{") :])  # after the emitted drafts

    def payload(self, order):
        return self.trial.program.work.spec(order.tenant, order.item).payload

    async def transcript(self, tenant: str) -> dict[str, str]:
        """Return the text of each answer that the endpoint serves, by the ID of its question."""
        from coord.integrations.chat import chat_app
        from tests.support.chat import Site

        async def anyone(request, conversation):
            return True

        app = chat_app(self.trial.program.work, authorize=anyone)
        messages = await Site(name=tenant, app=app).messages()
        return {
            question["id"]: "\n\n".join(one["text"] for one in answer["parts"] if "text" in one)
            for question, answer in pairwise(messages)
            if (question["role"], answer["role"]) == ("user", "assistant")
        }

    async def took_effect(self):
        return all("coord_chat" in task.spec.labels for task in self.trial.work)
