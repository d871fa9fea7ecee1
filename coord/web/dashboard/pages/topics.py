"""Topics with their messages, subscriptions with their dead letters, and mailboxes."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import Final

from coord.client import (
    DeadLetter,
    MailboxInfo,
    NotFoundError,
    OffsetError,
    TopicInfo,
    TopicMessage,
)
from coord.client.mailboxes.types import TOPIC_PREFIX
from coord.web.dashboard import subjects
from coord.web.dashboard.formats import counted
from coord.web.dashboard.guard import StalePageError, Subject, unchanged
from coord.web.dashboard.reading import PAGE_ROWS, optional
from coord.web.dashboard.section import Section
from coord.web.dashboard.visit import Done, Visit

section = Section()

_PREVIEW_BYTES: Final = 16 * 1024  # a list loads no larger values
_OPENED_BYTES: Final = 1024 * 1024  # nor does the page of a message
_TABS: Final = (
    ("Topics", "topics", None),
    ("Mailboxes", "mailboxes", None),
    ("Held mailboxes", "mailboxes", "held"),
)

_Load = Callable[[int], Awaitable[TopicMessage | None]]


@section.page("topics", title="Topics")
async def topics(visit: Visit) -> dict[str, object]:
    prefix, after = visit.text("prefix"), visit.text("after")
    found = await optional(visit.client.topics.list(prefix, limit=PAGE_ROWS + 1, after=after))
    return _listing(visit, "topics", found)


@section.page("mailboxes", title="Mailboxes", nav="topics")
async def mailboxes(visit: Visit) -> dict[str, object]:
    prefix, after = visit.text("prefix"), visit.text("after")
    held = visit.text("show") == "held"
    listing = visit.client.mailboxes.list(prefix, held=held, limit=PAGE_ROWS + 1, after=after)
    context = _listing(visit, "mailboxes", await optional(listing), "held" if held else None)
    return context | {"topic_prefix": TOPIC_PREFIX, "held": held}


@section.page("topic", title="Topic", nav="topics")
async def topic(visit: Visit) -> dict[str, object]:
    """Show the newest messages, or those from the query's `offset`."""
    client = visit.client.topics
    info, asked = await client.get(visit.required("name")), visit.number("offset")
    start = info.last_offset - PAGE_ROWS + 1 if asked is None else min(asked, info.last_offset)
    read = partial(client.read, info.name, limit=PAGE_ROWS, omit_values=True)
    try:
        page = await read(start if start > info.first_offset else 0)
    except OffsetError:  # retention has just removed it
        page = await read(0)
    has_older = start > info.first_offset > 0
    return {
        "title": info.name,
        "topic": info,
        "mailbox": info.name.removeprefix(TOPIC_PREFIX)
        if info.name.startswith(TOPIC_PREFIX)
        else "",
        "messages": await _previews(page.messages, partial(_message, visit, info.name)),
        "offset": asked,
        "older": max(1, start - PAGE_ROWS) if has_older else 0,
        "newer": page.next_offset if page.more and asked is not None else 0,
    }


@section.page("subscription", title="Subscription", nav="topics")
async def subscription(visit: Visit) -> dict[str, object]:
    client, after = visit.client.topics, visit.number("after") or 0
    info, name = await client.get(visit.required("topic")), visit.required("name")
    found = next((one for one in info.subscriptions if one.name == name), None)
    if found is None:
        raise NotFoundError(
            f"topic {info.name} has no subscription {name}", "SUBSCRIPTION_NOT_FOUND"
        )
    subject = await subjects.read_subscription(visit.client, info, name)
    dead = await client.dead_letters(
        info.name, name, limit=PAGE_ROWS + 1, after_offset=after, omit_values=True
    )
    url = partial(visit.url, "subscription", topic=info.name, name=name)
    return {
        "title": name,
        "topic": info,
        "subscription": found,
        "seen": subject.seen,
        "messages": await _previews(
            dead[:PAGE_ROWS], partial(_dead_letter, visit, info.name, name)
        ),
        "next_url": url(after=dead[PAGE_ROWS - 1].offset) if len(dead) > PAGE_ROWS else "",
        "first_url": url() if after else "",
    }


@section.page("message", title="Message", nav="topics", refresh_ms=0)
async def message(visit: Visit) -> dict[str, object]:
    """Show a message, or with `subscription` a dead letter."""
    name, of = visit.required("topic"), visit.text("subscription")
    visit.required("offset")
    offset = visit.number("offset", low=1) or 1
    load = partial(_dead_letter, visit, name, of) if of else partial(_message, visit, name)
    found = await load(offset, omit_values=True)
    is_loaded = found is not None and found.size_bytes <= _OPENED_BYTES
    if is_loaded:
        found = await load(offset)
    what = "dead letter" if of else "message"
    if found is None:
        raise NotFoundError(f"topic {name} has no {what} at offset {offset}", "TOPIC_NOT_FOUND")
    return {
        "title": f"{what.capitalize()} {offset}",
        "topic_name": name,
        "subscription_name": of,
        "message": found,
        "is_loaded": is_loaded,
    }


@section.action("topic/publish")
async def publish(visit: Visit) -> str:
    value = visit.text("value").replace("\r\n", "\n").encode()  # browsers send CRLF
    done = await visit.client.topics.publish(
        visit.required("name"),
        value,
        key=visit.text("key"),
        message_id=visit.idempotency_key,
        create=False,
    )
    return f"Published at offset {done.offset}."


@section.action("mailbox/send")
async def send(visit: Visit) -> Done:
    name = visit.required("name")
    visit.required("value")
    await visit.client.mailboxes.send(name, visit.json("value"), message_id=visit.idempotency_key)
    return Done(f"Sent to {name}.", visit.url("mailbox", name=name) if visit.text("open") else "")


@section.action("topic/delete")
async def delete(visit: Visit) -> Done:
    name = visit.required("name")
    with unchanged(visit, subjects.topic(await visit.client.topics.get(name))):
        await visit.client.topics.delete(name, force=True)  # its confirmation says what is lost
    return Done(f"Deleted topic {name}.", visit.url("topics"))


@section.action("subscription/delete")
async def unsubscribe(visit: Visit) -> Done:
    of, name = visit.required("topic"), visit.required("name")
    with unchanged(visit, await _subject(visit, of, name, None)):
        await visit.client.topics.unsubscribe(of, name)
    return Done(f"Deleted subscription {name}.", visit.url("topic", name=of))


@section.action("subscription/redrive")
async def redrive(visit: Visit) -> str:
    chosen = _chosen(visit)
    with unchanged(visit, await _subject(visit, *chosen)):
        count = await visit.client.topics.redrive(*chosen)
    return f"{counted(count, 'dead letter')} will be delivered again."


@section.action("subscription/discard")
async def discard(visit: Visit) -> str:
    chosen = _chosen(visit)
    with unchanged(visit, await _subject(visit, *chosen)):
        count = await visit.client.topics.discard_dead_letters(*chosen)
    return f"Discarded {counted(count, 'dead letter')}."


def _chosen(visit: Visit) -> tuple[str, str, list[int] | None]:
    offset = visit.number("offset", low=1)
    return visit.required("topic"), visit.required("name"), [offset] if offset else None


async def _subject(visit: Visit, of: str, name: str, offsets: list[int] | None) -> Subject:
    """Return one dead letter, or else the subscription with all of them."""
    if offsets is None:
        info = await visit.client.topics.get(of)
        return await subjects.read_subscription(visit.client, info, name)
    if (found := await _dead_letter(visit, of, name, offsets[0], omit_values=True)) is None:
        raise StalePageError(f"Dead letter {offsets[0]}")
    return subjects.dead_letter(found)


def _listing(
    visit: Visit,
    page: str,
    found: Sequence[TopicInfo | MailboxInfo] | None,
    show: str | None = None,
) -> dict[str, object]:
    prefix, rows = visit.text("prefix"), (found or ())[:PAGE_ROWS]
    more = len(found or ()) > PAGE_ROWS
    return {
        "tabs": [
            (label, visit.url(one, show=only), (one, only) == (page, show))
            for label, one, only in _TABS
        ],
        "rows": rows,
        "prefix": prefix,
        "denied": found is None,
        "next_url": visit.url(page, show=show, prefix=prefix, after=rows[-1].name) if more else "",
        "first_url": visit.url(page, show=show, prefix=prefix) if visit.text("after") else "",
    }


async def message_previews(visit: Visit, name: str, limit: int) -> list[TopicMessage]:
    """Return the oldest messages of a topic, with the values that are small."""
    page = await visit.client.topics.read(name, 0, limit=limit, omit_values=True)
    return await _previews(page.messages, partial(_message, visit, name))


async def dead_letter_previews(visit: Visit, name: str, of: str, limit: int) -> list[TopicMessage]:
    """Return the oldest dead letters of a subscription, with the values that are small."""
    dead = await visit.client.topics.dead_letters(name, of, limit=limit, omit_values=True)
    return await _previews(dead, partial(_dead_letter, visit, name, of))


async def _previews(messages: Sequence[TopicMessage], load: _Load) -> list[TopicMessage]:
    """Return messages that were read without their values, with those values that are small."""

    async def one(found: TopicMessage) -> TopicMessage | None:
        return await load(found.offset) if 0 < found.size_bytes <= _PREVIEW_BYTES else found

    return [found for found in await asyncio.gather(*map(one, messages)) if found is not None]


async def _message(
    visit: Visit, name: str, offset: int, *, omit_values: bool = False
) -> TopicMessage | None:
    try:
        page = await visit.client.topics.read(name, offset, limit=1, omit_values=omit_values)
    except OffsetError:
        return None
    return next((one for one in page.messages if one.offset == offset), None)


async def _dead_letter(
    visit: Visit, name: str, of: str, offset: int, *, omit_values: bool = False
) -> DeadLetter | None:
    found = await visit.client.topics.dead_letters(
        name, of, limit=1, after_offset=offset - 1, omit_values=omit_values
    )
    return next((one for one in found if one.offset == offset), None)
