"""A LangGraph thread that agrees with a chat's transcript.

A turn's ID is in the metadata of its question and of its checkpoints. The messages up to the next
question belong to the same turn. Corrections are part of the next turn's input, so they are applied
once, and together with its question."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any, Final

from langchain_core.messages import (
    AIMessage,
    HumanMessage,
    SystemMessage,
    ToolMessage,
    convert_to_messages,
)
from langgraph.channels import EphemeralValue, UntrackedValue

from coord.integrations.chat.frameworks.history import Stored, Transcript
from coord.integrations.chat.parts import NO_RESULT

TURN: Final = "coord_turn"
# LangChain's agents write these keys before they read them.
_REWRITTEN: Final = ("messages", "structured_response", "llm_input_messages")


def has_other_state(graph: Any) -> bool:
    """Return whether a thread may keep more of a turn than its messages."""
    kinds = EphemeralValue | UntrackedValue
    names = [one for one in graph.stream_channels_list if one not in _REWRITTEN]
    has_own_threads = any(one.checkpointer is True for _, one in graph.get_subgraphs(recurse=True))
    return has_own_threads or not all(isinstance(graph.channels[one], kinds) for one in names)


async def corrected(
    graph: Any, thread: str, transcript: Transcript, history: list[Any]
) -> list[Any] | None:
    """Return the messages that a thread must have before the next question, or None if it has them.
    `history` is the transcript as messages."""
    config = {"configurable": {"thread_id": thread, "checkpoint_ns": ""}}
    state = await graph.aget_state(config)
    stored = convert_to_messages(state.values.get("messages", ()))
    last = (state.metadata or {}).get(TURN, "")
    messages, owners = _with_owners(stored, transcript)
    kept = [
        _without_text(one) if owner == last and _is_retracted(one, owner, transcript) else one
        for one, owner in zip(messages, owners, strict=True)
        if not transcript.has_removed(owner)
    ]
    if transcript.has_removed(last) and not any(_owner_of(one) for one in kept):
        # What is left may be the graph's own summary of the removed turns.
        is_seed = not history and all(isinstance(one, SystemMessage) for one in kept)
        kept = kept if is_seed else history
    kept = list(_with_results([one for one in kept if one is not None]))
    # New input drops the writes of an unfinished step, which `state` includes.
    return kept if kept != stored or state.tasks else None


def _with_owners(messages: list[Any], transcript: Transcript) -> tuple[list[Any], list[str]]:
    entries, owner = [], ""
    for one in messages:
        owner = _owner_of(one) or owner
        entries.append(Stored(owner, str(one.text) if isinstance(one, HumanMessage) else None))
    owners = [one.owner for one in entries]
    if not transcript.may_lack_owners(owners):
        return messages, owners
    owners = transcript.with_owners(entries)
    noted = [
        one.model_copy(update={"response_metadata": {**one.response_metadata, TURN: owner}})
        if isinstance(one, HumanMessage) and owner != entry.owner
        else one
        for one, entry, owner in zip(messages, entries, owners, strict=True)
    ]
    return noted, owners


def _owner_of(message: Any) -> str:
    return message.response_metadata.get(TURN, "") if isinstance(message, HumanMessage) else ""


def _is_retracted(message: Any, owner: str, transcript: Transcript) -> bool:
    return isinstance(message, AIMessage) and transcript.has_retracted(owner, str(message.text))


def _without_text(message: Any) -> Any:
    return AIMessage("", id=message.id, tool_calls=calls) if (calls := message.tool_calls) else None


def _with_results(messages: Sequence[Any]) -> Iterator[Any]:
    """Yield the messages, with a result for each tool call before the next other message."""
    waiting: dict[str, ToolMessage] = {}
    for message in messages:
        if isinstance(message, ToolMessage):
            waiting.pop(message.tool_call_id, None)
        else:
            yield from waiting.values()
            waiting = {one.tool_call_id: one for one in _failures(message)}
        yield message
    yield from waiting.values()


def _failures(message: Any) -> Iterator[ToolMessage]:
    if isinstance(message, AIMessage):
        for call in (*message.tool_calls, *message.invalid_tool_calls):
            if name := call["id"]:
                own = f"{message.id}-{name}"
                yield ToolMessage(NO_RESULT, id=own, tool_call_id=name, status="error")
