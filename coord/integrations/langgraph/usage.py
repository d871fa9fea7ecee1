"""The model calls of a graph."""

from __future__ import annotations

from typing import Any, NamedTuple

from langchain_core.callbacks import BaseCallbackHandler

from agentnode import AsyncTaskContext
from coord.common import clock
from coord.integrations.model_calls.budgets import Budgets
from coord.integrations.model_calls.watching import Role, Watch


class _Call(NamedTuple):
    began_s: float
    provider: str
    watch: Watch
    is_watched: bool  # not if one `generate` has several prompts, which share a context


class UsageRecorder(BaseCallbackHandler):
    """Records and charges each model call, however it ends."""

    run_inline = True  # so `on_llm_start` runs in the context that then makes the request
    raise_error = True

    def __init__(self, ctx: AsyncTaskContext, budget: Budgets) -> None:
        self._ctx = ctx
        self._budget = budget
        self._has_warned = False
        self._running: dict[object, _Call] = {}

    def on_llm_start(
        self, serialized: Any, *_: Any, run_id: object, batch_size: int = 1, **about: Any
    ) -> None:
        metadata = about.get("metadata") or {}
        reads_usage = _is_chat_openai(metadata) and not _declines_usage(serialized or {}, about)
        call = self._running[run_id] = self._begin(metadata, batch_size, reads_usage=reads_usage)
        if call.is_watched:
            call.watch.activate()

    on_chat_model_start = on_llm_start

    def on_llm_error(
        self, error: BaseException, *, run_id: object, response: Any = None, **_: Any
    ) -> None:
        self._end(run_id, [] if response is None else _messages_with_usage(response), error)

    def on_llm_end(self, response: Any, *, run_id: object = None, **_: Any) -> None:
        messages, output = _messages_with_usage(response), response.llm_output or {}
        usage = output.get("token_usage")
        self._end(run_id, messages or [{**output, "usage": usage}])
        if not (messages or usage) and self._budget and not self._has_warned:
            self._has_warned = True
            self._ctx.logger.warning(
                "a model reported no usage, so an estimate is charged: if its server can"
                " report the usage of a stream, create the model with stream_usage=True"
            )

    def _begin(
        self, metadata: dict[str, Any], batch_size: int, *, reads_usage: bool = False
    ) -> _Call:
        model = metadata.get("ls_model_name", "")
        provider = metadata.get("ls_provider", "") if "ls_model_name" in metadata else ""
        watch = Watch(
            self._ctx, Role.ADAPTER, self._budget, model, provider, reads_usage=reads_usage
        )
        return _Call(clock.now_s(), provider, watch, batch_size == 1)

    def _end(
        self, run_id: object, responses: list[Any], error: BaseException | None = None
    ) -> None:
        call = self._running.pop(run_id, None) or self._begin({}, 0)
        for response in responses:
            call.watch.report(response, call.provider, round((clock.now_s() - call.began_s) * 1000))
        call.watch.close(error if call.is_watched else None)  # `run_graph` sees the other failures


def _is_chat_openai(metadata: dict[str, Any]) -> bool:
    """That class asks for the usage of a stream by itself only at OpenAI's own address."""
    is_chat = metadata.get("ls_model_type") == "chat"
    return is_chat and metadata.get("ls_provider") in ("openai", "azure")


def _declines_usage(serialized: dict[str, Any], about: dict[str, Any]) -> bool:
    """Return whether the model or the call has `stream_usage=False`. LangChain describes a model by
    its arguments, or by its repr if its class is not serializable."""
    arguments = serialized.get("kwargs") or {}, about.get("invocation_params") or {}
    is_given = any(one.get("stream_usage") is False for one in arguments)
    return is_given or "stream_usage=False" in (serialized.get("repr") or "")


def _messages_with_usage(response: Any) -> list[Any]:
    # Alternative answers to one prompt each repeat the usage of the whole call.
    messages = [getattr(one[0], "message", None) for one in response.generations if one]
    return [one for one in messages if getattr(one, "usage_metadata", None)]
