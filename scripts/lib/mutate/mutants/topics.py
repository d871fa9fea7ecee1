"""Bugs with which a message is lost, stored twice or reordered."""

from __future__ import annotations

from typing import Final

from scripts.lib.mutate.mutant import Mutant, mutant

_CORE: Final = "tests/unit/core/test_topics.py"
_TOPICS: Final = "tests/unit/testing/test_topics.py"
_SUBSCRIPTIONS: Final = "tests/unit/testing/test_subscriptions.py"

MUTANTS: Final[tuple[Mutant, ...]] = (
    mutant(
        "restore-reuses-offsets",
        "coord/core/topics/publishing.py",
        "offset = max(topic.last_offset, floor) + 1",
        "offset = topic.last_offset + 1",
        f"{_CORE}::test_a_restore_never_reuses_an_offset",
    ),
    mutant(
        "messages-are-delivered-on-hold",
        "coord/core/topics/pending.py",
        "if ctx.on_hold:",
        "if False:",
        f"{_CORE}::test_the_hold_stops_deliveries_and_their_timers",
    ),
    mutant(
        "reader-silently-skips-removed-messages",
        "coord/core/topics/queries.py",
        "if not topic.trimmed < offset <=",
        "if not 0 < offset <=",
        f"{_TOPICS}::test_a_reader_behind_the_retention_or_beyond_the_end_gets_an_error",
    ),
    mutant(
        "stale-consumer-settles-a-redelivery",
        "coord/core/topics/delivery.py",
        "return pending.token != ack.token or (",
        "return False or (",
        f"{_SUBSCRIPTIONS}::test_the_messages_of_a_consumer_that_dies_go_to_another",
    ),
    mutant(
        "one-key-is-delivered-concurrently",
        "coord/core/topics/pending.py",
        'key if subscription.settings.ordered else ""',
        '""',
        f"{_SUBSCRIPTIONS}::test_messages_with_one_key_are_delivered_in_order_and_block_no_other",
    ),
    mutant(
        "unacknowledged-message-is-dropped",
        "coord/core/topics/retention.py",
        "offset = min(offset, progress.live.first() - 1)",
        "offset = min(offset, one.cursor)",
        f"{_SUBSCRIPTIONS}::test_drop_acknowledged_waits_for_every_subscription",
    ),
)
