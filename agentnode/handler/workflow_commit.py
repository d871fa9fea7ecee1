"""What a task leaves to others, as it is committed with its result."""

from __future__ import annotations

import uuid
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final

from agentnode.base.outcome import text_of
from agentnode.base.values import to_message
from agentnode.errors import PermanentError
from agentnode.handler.results import Item, Result
from coord.client import NewMessage
from coord.client.mailboxes.types import TOPIC_PREFIX, check_mailbox
from coord.pb import workflow_pb2 as pb
from coord.workflow.conditions import MAX_FACT_BYTES, fact_value
from coord.workflow.problems import shown

MAX_ITEMS: Final = 10_000
MAX_FACTS: Final = 32


def commit_of(result: Result[Any], children: Sequence[pb.NodeSpec] = ()) -> pb.Commit:
    """Return what is committed beside the value of a result. Raises PermanentError for what cannot
    be."""
    if isinstance(result.items, str | bytes | bytearray):
        raise PermanentError(
            f"items is a single {type(result.items).__name__}, which would create one task per "
            "character: pass a list, such as items=[value]"
        )
    found = pb.Commit(children=children, items_in_result=result.items is None)
    for name, value in _checked_facts(result.facts).items():
        found.facts[name].CopyFrom(value)
    found.items.extend(_items(() if result.items is None else result.items))
    for name, signal in result.signals.items():
        found.signals.add(name=name, value=_data(f"signal {name!r}", signal), id=uuid.uuid4().hex)
    for grant in result.releases:
        found.releases.add(name=grant.name, fencing_token=grant.fencing_token)
    _add_messages(found, result)
    return found


def _add_messages(commit: pb.Commit, result: Result[Any]) -> None:
    pairs = result.sends.items() if isinstance(result.sends, Mapping) else result.sends
    sends = [NewMessage(TOPIC_PREFIX + check_mailbox(name), value) for name, value in pairs]
    for one in (*result.publishes, *sends):
        commit.messages.add(
            topic=one.topic,
            value=_data(f"the message to {one.topic!r}", one.value),
            key=one.key,
            message_id=one.message_id,
            headers=one.headers,
            expected_offset=one.expected_offset,
            must_exist=not one.create,
        )
    for got in result.acks:
        commit.acks.add(
            topic=got.topic, subscription=got.subscription, offset=got.offset, token=got.token
        )


def _data(what: str, value: Any) -> bytes:
    try:
        return to_message(value)
    except Exception as error:
        raise PermanentError(f"{what} cannot be sent: {text_of(error)}") from None


def _checked_facts(facts: Mapping[str, Any]) -> dict[str, pb.FactValue]:
    if len(facts) > MAX_FACTS:
        raise PermanentError(f"a task can have at most {MAX_FACTS} facts, not {len(facts)}")
    found = {}
    for name, value in facts.items():
        fact = fact_value(value)
        if fact is None:
            raise PermanentError(
                f"the fact {name!r} is {shown(value)}: facts must be strings of up to "
                f"{MAX_FACT_BYTES} bytes, finite numbers, true or false; return anything else as "
                "the value"
            )
        found[name] = fact
    return found


def _items(items: Iterable[Any]) -> list[pb.MapItem]:
    found = []
    for number, item in enumerate(items):
        if number == MAX_ITEMS:
            raise PermanentError(
                f"a task can have at most {MAX_ITEMS} items: use fewer, larger items"
            )
        one = item if isinstance(item, Item) else Item(item)
        payload = _data(f"item {number}", one.value)
        found.append(pb.MapItem(payload=payload, fairness_key=one.fairness_key, limits=one.limits))
    return found
