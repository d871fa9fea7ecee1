"""`coord topic`: topics, their subscriptions and their dead letters."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import asdict
from typing import Annotated, Any, Final

import typer

from coord.cli.amounts import size_bytes
from coord.cli.deletions import deleting
from coord.cli.exits import USAGE, CommandError
from coord.cli.messages.views import (
    LARGEST,
    IdleTimeout,
    Limit,
    MessageId,
    Prefix,
    Value,
    message_json,
    print_message,
    report,
)
from coord.cli.output import Column, byte_count, bytes_cell, duration, note, pairs, utc_time
from coord.cli.remote import Remote, group, remote
from coord.cli.values import payload_argument
from coord.common.durations import period_text
from coord.common.terminal.options import whole
from coord.common.terminal.text import counted, gist
lazy from coord.client import Client, SubscriptionInfo, TopicInfo, TopicSettings

_PAGE: Final = 100

app = group("topic", "Topics: durable, ordered logs of messages, and their subscriptions.")

Topic = Annotated[str, typer.Argument(metavar="TOPIC", help="Name of the topic.")]
Subscription = Annotated[
    str, typer.Argument(metavar="SUBSCRIPTION", help="Name of the subscription.")
]
Offset = Annotated[
    int,
    whole("--offset", high=LARGEST, help="Start at this offset.", show_default="the oldest"),
]
FromEnd = Annotated[bool, typer.Option("--from-end", help="Start with the next new message.")]
Offsets = Annotated[
    list[int] | None,
    whole("--offset", low=1, high=LARGEST, help="A dead letter; repeatable.", show_default=False),
]
Everything = Annotated[bool, typer.Option("--all", help="All dead letters.")]


def _setting(name: str, text: str, default: str, low: int = 0, high: int = LARGEST) -> Any:
    return whole(name, low=low, high=high, help=text, show_default=default)


def _switch(name: str, text: str) -> Any:
    return typer.Option(f"--{name}/--no-{name}", help=text, show_default=False)


@remote(app, "create")
async def create(
    cli: Remote,
    topic: Topic,
    max_age_ms: Annotated[
        int | None,
        _setting("--max-age-ms", "Remove older messages; 0 keeps them.", "7 days if finished"),
    ] = None,
    max_messages: Annotated[
        int | None, _setting("--max-messages", "Messages to keep; 0 is no limit.", "0")
    ] = None,
    max_bytes: Annotated[
        str | None,
        typer.Option(metavar="SIZE", help="Bytes to keep, such as 512MiB; 0 is no limit."),
    ] = None,
    reject_when_full: Annotated[
        bool | None,
        _switch("reject-when-full", "At a limit, reject new messages instead of removing old."),
    ] = None,
    drop_acknowledged: Annotated[
        bool | None,
        _switch("drop-acknowledged", "Remove messages that every subscription has finished."),
    ] = None,
    dedupe_ms: Annotated[
        int | None,
        _setting(
            "--dedupe-ms", "How long message IDs are remembered.", "a day, capacity permitting"
        ),
    ] = None,
    expire_after_ms: Annotated[
        int | None,
        _setting("--expire-after-ms", "Delete the topic when idle this long; 0 is never.", "0"),
    ] = None,
) -> None:
    """Create a topic, or change the given settings of an existing one."""
    size = None if max_bytes is None else size_bytes(max_bytes)
    async with cli.client() as client:
        created = await client.topics.create(
            topic,
            max_age_ms=max_age_ms,
            max_messages=max_messages,
            max_bytes=size,
            reject_when_full=reject_when_full,
            drop_acknowledged=drop_acknowledged,
            dedupe_ms=dedupe_ms,
            expire_after_ms=expire_after_ms,
        )
    verb = "created" if created else "updated"
    report(cli.out, f"{verb} topic {topic}", topic=topic, created=created)


@remote(app, "publish")
async def publish(
    cli: Remote,
    topic: Topic,
    value: Value,
    key: Annotated[
        str, typer.Option("--key", metavar="KEY", help="Ordering key.", show_default=False)
    ] = "",
    message_id: MessageId = "",
    header: Annotated[
        list[str] | None, typer.Option(metavar="KEY=VALUE", help="A header; repeatable.")
    ] = None,
    expected_offset: Annotated[
        int | None,
        _setting("--expected-offset", "Fail unless this is the topic's last offset.", "any"),
    ] = None,
) -> None:
    """Append a message to a topic. A topic that does not exist is created."""
    data, headers = payload_argument(value, "the message"), pairs(header or (), "--header")
    async with cli.client() as client:
        done = await client.topics.publish(
            topic,
            data,
            key=key,
            message_id=message_id,
            headers=headers,
            expected_offset=expected_offset,
        )
    line = f"{'already ' if done.duplicate else ''}published to {topic} at offset {done.offset}"
    report(cli.out, line, topic=topic, offset=done.offset, duplicate=done.duplicate)


@remote(app, "consume")
async def consume(
    cli: Remote,
    topic: Topic,
    subscription: Annotated[
        str,
        typer.Option(
            metavar="NAME",
            help="Take messages from this subscription, and acknowledge them once printed.",
            show_default=False,
        ),
    ] = "",
    offset: Offset = 0,
    from_end: FromEnd = False,
    count: Annotated[
        int,
        whole("--max", low=1, high=LARGEST, help="Stop after N messages.", show_default="never"),
    ] = LARGEST,
    timeout_ms: IdleTimeout = None,
) -> None:
    """Print the messages of a topic, and wait for new ones.

    Each message is one line, also with -o json. Without --subscription, this changes nothing.
    Reaching --timeout-ms is not an error."""
    if sum(map(bool, (subscription, offset, from_end))) > 1:
        raise CommandError("give at most one of --subscription, --offset and --from-end", USAGE)
    async with cli.client() as client:
        if subscription:
            await _take(cli, client, topic, subscription, count, timeout_ms)
            return
        topic_id = 0
        while count > 0:
            page = await client.topics.read(
                topic,
                offset,
                from_end=from_end,
                limit=min(count, _PAGE),
                wait_ms=timeout_ms,
                topic_id=topic_id,
            )
            if timeout_ms and not (page.messages or page.more):
                return
            for message in page.messages:
                print_message(cli.out, message)
            count -= len(page.messages)
            offset, from_end, topic_id = page.next_offset, False, page.topic_id


async def _take(
    cli: Remote, client: Client, topic: str, subscription: str, count: int, wait_ms: int | None
) -> None:
    """Take one message at a time, so that a closed or slow pipe holds up no others."""
    for _ in range(count):
        deliveries = await client.topics.fetch(topic, subscription, wait_ms=wait_ms)
        if not deliveries:
            return
        try:
            print_message(cli.out, deliveries[0])
        except OSError:
            await client.topics.release(deliveries[0])
            raise
        await client.topics.ack(deliveries[0])


@remote(app, "list")
async def list_topics(cli: Remote, prefix: Prefix = "", limit: Limit = 1_000) -> None:
    """List topics. The lag is the largest among a topic's first ten subscriptions."""
    async with cli.client() as client:
        found = await client.topics.list(prefix, limit=limit + 1)
    found = cli.cut(found, limit)
    if cli.out.is_json:
        cli.out.json({"topics": [asdict(one) for one in found], "more": bool(cli.cut_note)})
        return
    columns = (Column("topic", wraps=True), "messages", Column("size", rank=1))
    rest = (Column("last offset", rank=2), Column("subscriptions", rank=1), "lag", "dead letters")
    cli.out.table((*columns, *rest), map(_topic_row, found), "no topics")


def _topic_row(info: TopicInfo) -> tuple[object, ...]:
    return (
        info.name,
        info.messages,
        byte_count(info.size_bytes),
        info.last_offset,
        info.subscription_count,
        max((one.lag for one in info.subscriptions), default=0),
        sum(one.dead_letters for one in info.subscriptions),
    )


@remote(app, "get")
async def get(cli: Remote, topic: Topic) -> None:
    """Show a topic's settings, and the lag of each subscription."""
    async with cli.client() as client:
        info = await client.topics.get(topic)
    if cli.out.is_json:
        cli.out.json(asdict(info))
        return
    settings, idle_ms = info.settings, info.settings.expire_after_ms
    offsets = f"{info.first_offset} to {info.last_offset}" if info.messages else ""
    cli.out.facts(
        {
            "topic": info.name,
            "messages": f"{info.messages:,} ({byte_count(info.size_bytes)})",
            "offsets": offsets,
            "retention": _retention(settings),
            "remembers IDs": period_text(settings.dedupe_ms) if settings.dedupe_ms else "no",
            "expires when idle": period_text(idle_ms) if idle_ms else "",
            "created": utc_time(info.created_unix_ms),
        }
    )
    cli.out.line("")
    columns = (Column("subscription", wraps=True), "lag", "oldest", "in flight", "dead letters")
    totals = (Column("acknowledged", rank=2), Column("redelivered", rank=2), "missed")
    rows = map(_subscription_row, info.subscriptions)
    cli.out.table((*columns, *totals), rows, "no subscriptions")


def _retention(settings: TopicSettings) -> str:
    limits = [
        period_text(settings.max_age_ms) if settings.max_age_ms else "",
        counted(settings.max_messages, "message") if settings.max_messages else "",
        byte_count(settings.max_bytes) if settings.max_bytes else "",
        "until acknowledged" if settings.drop_acknowledged else "",
        "rejects messages when full" if settings.reject_when_full else "",
    ]
    return ", ".join(filter(None, limits)) or "unlimited"


def _subscription_row(one: SubscriptionInfo) -> tuple[object, ...]:
    oldest = duration(one.lag_ms) if one.lag else ""
    now = (one.lag, oldest, one.in_flight, one.dead_letters)
    return (one.name, *now, one.acknowledged, one.redelivered, one.missed)


@remote(app, "delete")
async def delete(cli: Remote, topic: Topic) -> None:
    """Delete a topic with its messages and subscriptions. Exit with 1 if it does not exist."""
    async with cli.client() as client, deleting(cli, client) as deletion:
        existed = await client.topics.delete(topic)
    if not existed:
        raise CommandError(f"topic {topic!r} does not exist")
    deletion.report(cli.out, f"deleted topic {topic}", topic=topic, deleted=True)


@remote(app, "subscribe")
async def subscribe(
    cli: Remote,
    topic: Topic,
    subscription: Subscription,
    offset: Offset = 0,
    from_end: FromEnd = False,
    ordered: Annotated[
        bool, typer.Option("--ordered", help="Deliver each key's messages one at a time.")
    ] = False,
    ack_wait_ms: Annotated[
        int | None, _setting("--ack-wait-ms", "Time to acknowledge a delivery.", "30 s", low=1)
    ] = None,
    max_deliveries: Annotated[
        int | None,
        _setting(
            "--max-deliveries", "Failed deliveries until a dead letter; 0 is never.", "5", 0, 2**31
        ),
    ] = None,
    backoff_ms: Annotated[
        int | None, _setting("--backoff-ms", "Delay before the second delivery.", "1 s")
    ] = None,
    max_backoff_ms: Annotated[
        int | None, _setting("--max-backoff-ms", "Limit of the delay, which doubles.", "60 s")
    ] = None,
    max_pending: Annotated[
        int | None,
        _setting("--max-pending", "Limit on started, unfinished messages.", "1,000", 1, 2**31),
    ] = None,
    dead_letter_ms: Annotated[
        int | None,
        _setting("--dead-letter-ms", "How long dead letters are kept; 0 is no limit.", "14 days"),
    ] = None,
) -> None:
    """Create a subscription, or change the given settings of an existing one.

    An existing subscription keeps its position. A topic that does not exist is created."""
    if offset and from_end:
        raise CommandError("give at most one of --offset and --from-end", USAGE)
    async with cli.client() as client:
        created = await client.topics.subscribe(
            topic,
            subscription,
            offset=offset,
            from_end=from_end,
            ordered=ordered or None,
            ack_wait_ms=ack_wait_ms,
            max_deliveries=max_deliveries,
            backoff_ms=backoff_ms,
            max_backoff_ms=max_backoff_ms,
            max_pending=max_pending,
            dead_letter_ms=dead_letter_ms,
        )
    if not created and (offset or from_end):
        note(f"warning: subscription {subscription} already exists, and keeps its position")
    line = f"{'created' if created else 'updated'} subscription {subscription} of {topic}"
    report(cli.out, line, topic=topic, subscription=subscription, created=created)


@remote(app, "unsubscribe")
async def unsubscribe(cli: Remote, topic: Topic, subscription: Subscription) -> None:
    """Delete a subscription with its dead letters. Exit with 1 if it does not exist."""
    async with cli.client() as client, deleting(cli, client) as deletion:
        existed = await client.topics.unsubscribe(topic, subscription)
    if not existed:
        raise CommandError(f"topic {topic!r} has no subscription {subscription!r}")
    line = f"deleted subscription {subscription} of {topic}"
    deletion.report(cli.out, line, topic=topic, subscription=subscription, deleted=True)


@remote(app, "dead-letters")
async def dead_letters(
    cli: Remote,
    topic: Topic,
    subscription: Subscription,
    after: Annotated[int, whole("--after", high=LARGEST, help="Start after this offset.")] = 0,
    limit: Limit = _PAGE,
) -> None:
    """List the messages that a subscription has given up on, with their last errors."""
    async with cli.client() as client:
        found = await client.topics.dead_letters(
            topic, subscription, limit=limit + 1, after_offset=after
        )
    found = cli.cut(found, limit, lambda last: ("--after", last.offset))
    if cli.out.is_json:
        cli.out.json(
            {"dead_letters": [message_json(one) for one in found], "more": bool(cli.cut_note)}
        )
        return
    columns = ("offset", Column("key", rank=2), Column("attempts", rank=1))
    cli.out.table(
        (*columns, Column("error", wraps=True), Column("value", wraps=True)),
        [(x.offset, x.key, x.attempts, gist(x.error), gist(bytes_cell(x.value))) for x in found],
        "no dead letters",
    )


@remote(app, "redrive")
async def redrive(
    cli: Remote,
    topic: Topic,
    subscription: Subscription,
    offsets: Offsets = None,
    everything: Everything = False,
) -> None:
    """Deliver dead letters again. Exit with 1 if an --offset is not a dead letter."""
    chosen = chosen_offsets(offsets, everything)
    async with cli.client() as client:
        count = await client.topics.redrive(topic, subscription, chosen)
    report_dead_letters(cli, "redriven", count, chosen)


@remote(app, "discard")
async def discard(
    cli: Remote,
    topic: Topic,
    subscription: Subscription,
    offsets: Offsets = None,
    everything: Everything = False,
) -> None:
    """Delete dead letters. Exit with 1 if an --offset is not a dead letter."""
    chosen = chosen_offsets(offsets, everything)
    async with cli.client() as client, deleting(cli, client) as deletion:
        count = await client.topics.discard_dead_letters(topic, subscription, chosen)
    deletion.report(cli.out, f"{counted(count, 'dead letter')} discarded", discarded=count)
    _require_all(count, chosen)


def chosen_offsets(offsets: Sequence[int] | None, everything: bool) -> list[int] | None:
    if bool(offsets) == everything:
        raise CommandError("give either --offset or --all", USAGE)
    return sorted(set(offsets)) if offsets else None


def report_dead_letters(cli: Remote, done: str, count: int, chosen: list[int] | None) -> None:
    report(cli.out, f"{counted(count, 'dead letter')} {done}", **{done: count})
    _require_all(count, chosen)


def _require_all(count: int, chosen: list[int] | None) -> None:
    if chosen and count < len(chosen):
        raise CommandError(f"no dead letter at {len(chosen) - count} of the given offsets")
