"""The text that takes the place of a conversation's old turns in later prompts.

A summary is a message in the conversation's topic. Each completed turn records the offset of the
summary that applies after it, so replacing a turn also withdraws its summary."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from coord.integrations.chat.conversation import Conversation
from coord.integrations.chat.parts import Exchange, position
from coord.integrations.chat.records import SUMMARY_KEY, read_message


def summary_turn(text: str, through: str) -> Exchange:
    """Return the message that stands for the turns up to the task `through`."""
    name = f"{through}-summary"
    return Exchange(name, name, f"Summary of the earlier conversation:\n\n{text}", "completed")


def is_summary(turn: Exchange) -> bool:
    return turn.task_id.endswith("-summary")


async def store_summary(
    conversation: Conversation, turn: Exchange, text: str, through: str, labels: Mapping[str, str]
) -> int:
    """Store the summary that a turn has made, and return its offset."""
    await conversation.create()  # it may have expired during a wait
    value = {**turn.record(), "summarized": {"text": text, "through": through}}
    stored = await conversation.client.topics.publish(
        conversation.topic, value, key=SUMMARY_KEY, headers=labels, create=False
    )
    return stored.offset


async def summarized(
    conversation: Conversation, turns: Sequence[Exchange], count: int
) -> tuple[list[Exchange], int]:
    """Return the current summary followed by the last `count` later turns, and its offset or 0."""
    recent = turns[max(0, len(turns) - count) :]
    offset = next((one.summary for one in reversed(turns) if one.summary), 0)
    message = offset and await read_message(
        conversation.client, conversation.topic, offset, SUMMARY_KEY
    )
    if not message:
        return [*recent], 0
    summary = message.json()["summarized"]
    later = [one for one in recent if position(one.task_id) > position(summary["through"])]
    return [summary_turn(summary["text"], summary["through"]), *later], offset
