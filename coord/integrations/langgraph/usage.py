"""The model calls of a graph."""

from __future__ import annotations

from typing import Any

from langchain_core.callbacks import BaseCallbackHandler

from agentnode import AsyncTaskContext
from coord.common import clock
from coord.integrations.usage import Budgets, charge_usage


class UsageRecorder(BaseCallbackHandler):
    """Records and charges each model call when it ends."""

    run_inline = True
    raise_error = True

    def __init__(self, ctx: AsyncTaskContext, budget: Budgets) -> None:
        self._ctx = ctx
        self._budget = budget
        self._has_warned = False
        self._running: dict[object, tuple[float, dict[str, Any]]] = {}

    def on_llm_start(self, *_: Any, run_id: object, metadata: Any = None, **__: Any) -> None:
        self._running[run_id] = clock.now_s(), metadata or {}

    on_chat_model_start = on_llm_start

    def on_llm_error(self, *_: Any, run_id: object, response: Any = None, **__: Any) -> None:
        self._charge(run_id, [] if response is None else _messages_with_usage(response))

    def on_llm_end(self, response: Any, *, run_id: object = None, **_: Any) -> None:
        messages, output = _messages_with_usage(response), response.llm_output or {}
        usage = output.get("token_usage")
        self._charge(run_id, messages or [{**output, "usage": usage}])
        if not (messages or usage) and self._budget and not self._has_warned:
            self._has_warned = True
            self._ctx.logger.warning(
                "a model reported no usage, so nothing was charged: create it with"
                " stream_usage=True"
            )

    def _charge(self, run_id: object, responses: list[Any]) -> None:
        began_s, metadata = self._running.pop(run_id, (clock.now_s(), {}))
        for response in responses:
            charge_usage(
                self._ctx,
                self._budget,
                response,
                model=metadata.get("ls_model_name", ""),
                provider=metadata.get("ls_provider", "") if "ls_model_name" in metadata else "",
                latency_ms=round((clock.now_s() - began_s) * 1000),
            )


def _messages_with_usage(response: Any) -> list[Any]:
    # Alternative answers to one prompt each repeat the usage of the whole call.
    messages = [getattr(one[0], "message", None) for one in response.generations if one]
    return [one for one in messages if getattr(one, "usage_metadata", None)]
