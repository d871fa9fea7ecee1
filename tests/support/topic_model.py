"""A reference model of one topic with its subscriptions. It shares no code with the core, and has
no indexes, timers or bounded steps: it scans everything whenever it needs an answer."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple

DAY_MS = 86_400_000
TOPIC_DEFAULTS = {
    "max_age_ms": 7 * DAY_MS,
    "max_messages": 0,
    "max_bytes": 0,
    "reject_when_full": False,
    "drop_acknowledged": False,
    "dedupe_ms": 600_000,
    "expire_after_ms": 0,
}
SUBSCRIPTION_DEFAULTS = {
    "ack_wait_ms": 30_000,
    "max_deliveries": 5,
    "backoff_ms": 1_000,
    "max_backoff_ms": 60_000,
    "max_pending": 1_000,
    "ordered": False,
    "dead_letter_ms": 14 * DAY_MS,
}
ACK, NACK, EXTEND, REJECT, RELEASE = range(5)
NEVER = float("inf")


class Refused(Exception):  # noqa: N818
    """The command changes nothing. The argument is the reason."""


class Stored(NamedTuple):
    offset: int
    value: bytes
    key: str
    at_ms: int


@dataclass
class Started:
    """A message that a subscription has not finished. `until_ms` ends its phase: waiting (for its
    key), ready, held (by a consumer), backoff or dead."""

    message: Stored
    phase: str = "waiting"
    until_ms: float = NEVER
    attempts: int = 0
    token: int | None = None
    error: str = ""
    was_dead: bool = False  # retention no longer applies


@dataclass
class Subscription:
    settings: dict[str, Any]
    position: int
    older_tokens: int  # tokens up to this one predate the subscription
    started: dict[int, Started] = field(default_factory=dict)
    acknowledged: int = 0
    redelivered: int = 0
    missed: int = 0

    def offsets(self, *phases: str) -> list[int]:
        return sorted(offset for offset, one in self.started.items() if one.phase in phases)

    @property
    def pending(self) -> list[int]:
        return self.offsets("waiting", "ready", "held", "backoff")

    def pass_turns(self) -> None:
        """Make each waiting message ready if no other one with its key is active."""
        for offset in self.offsets("waiting"):
            one = self.started[offset]
            active = {self.started[x].message.key for x in self.offsets("ready", "held", "backoff")}
            if not (self.settings["ordered"] and one.message.key and one.message.key in active):
                one.phase, one.until_ms = "ready", NEVER

    def fail(self, one: Started, now_ms: int, delay_ms: int | None, *, final: bool = False) -> None:
        settings = self.settings
        if final or 0 < settings["max_deliveries"] <= one.attempts:
            one.phase, one.was_dead = "dead", True
            one.until_ms = now_ms + (settings["dead_letter_ms"] or NEVER)
            return
        if delay_ms is None:
            doubled = settings["backoff_ms"] * 2 ** (one.attempts - 1)
            delay_ms = max(settings["backoff_ms"], min(doubled, settings["max_backoff_ms"]))
        one.phase, one.until_ms = ("backoff", now_ms + delay_ms) if delay_ms else ("ready", NEVER)


@dataclass
class Topic:
    settings: dict[str, Any]
    active_ms: int
    last_offset: int = 0
    log: list[Stored] = field(default_factory=list)
    # With the end of the window, and of its extension.
    ids: dict[str, tuple[Stored, int, int]] = field(default_factory=dict)
    extends_ids: bool = True
    subscriptions: dict[str, Subscription] = field(default_factory=dict)

    def after(self, offset: int) -> list[Stored]:
        return [one for one in self.log if one.offset > offset]

    def position(self, offset: int, from_end: bool) -> int:
        removed = self.last_offset - len(self.log)
        if from_end or not offset:
            return self.last_offset if from_end else removed
        if not removed < offset <= self.last_offset + 1:
            raise Refused("OFFSET_OUT_OF_RANGE")
        return offset - 1

    def exceeds_limits(self, log: Sequence[Stored]) -> bool:
        size = sum(len(one.value) for one in log)
        return 0 < self.settings["max_messages"] < len(log) or 0 < self.settings["max_bytes"] < size

    def is_obsolete(self, oldest: Stored, now_ms: int) -> bool:
        settings, subscriptions = self.settings, self.subscriptions.values()
        finished = [
            oldest.offset <= one.position and all(x > oldest.offset for x in one.pending)
            for one in subscriptions
        ]
        return bool(
            (settings["drop_acknowledged"] and finished and all(finished))
            or (not settings["reject_when_full"] and self.exceeds_limits(self.log))
            or 0 < settings["max_age_ms"] <= now_ms - oldest.at_ms
        )

    def apply_retention(self, now_ms: int) -> None:
        while self.log and self.is_obsolete(self.log[0], now_ms):
            offset = self.log.pop(0).offset
            for one in self.subscriptions.values():
                if offset > one.position:
                    one.position, one.missed = offset, one.missed + 1
                elif offset in one.pending and not one.started[offset].was_dead:
                    del one.started[offset]
                    one.missed += 1
                    one.pass_turns()


class Model:
    """Each command returns the fields of its reply, or raises Refused. Call `advance` after it."""

    def __init__(self) -> None:
        self.now_ms = 0
        self.topic: Topic | None = None
        self.last_token = 0

    def advance(self, now_ms: int) -> None:
        self.now_ms, topic = now_ms, self.topic
        if topic is None:
            return
        if 0 < topic.settings["expire_after_ms"] <= now_ms - topic.active_ms:
            self.topic = None
            return
        for subscription in topic.subscriptions.values():
            for offset, one in list(subscription.started.items()):
                if one.until_ms > now_ms:
                    continue
                if one.phase == "held":
                    one.error = "not acknowledged in time"
                    subscription.fail(one, now_ms, None)
                elif one.phase == "backoff":
                    one.phase, one.until_ms = "ready", NEVER
                else:
                    del subscription.started[offset]
            subscription.pass_turns()
        topic.apply_retention(now_ms)

    def put(self, settings: Mapping[str, Any]) -> tuple[bool]:
        created, self.topic = self.topic is None, self._topic_or_new()
        self.topic.settings.update(settings)
        self.topic.extends_ids &= "dedupe_ms" not in settings
        self.topic.active_ms = self.now_ms
        return (created,)

    def delete(self) -> tuple[bool]:
        existed, self.topic = self.topic is not None, None
        return (existed,)

    def publish(self, messages: Sequence[Any]) -> tuple[tuple[int, ...], tuple[int, ...]]:
        topic, now_ms = self._topic_or_new(), self.now_ms
        log, ids, last = list(topic.log), dict(topic.ids), topic.last_offset
        offsets, duplicates = [], []
        for position, new in enumerate(messages):
            if new.must_exist and self.topic is None:
                raise Refused("TOPIC_NOT_FOUND")
            original, sure_ms, extended_ms = ids.get(new.message_id, (None, 0, 0))
            until_ms = extended_ms if topic.extends_ids else sure_ms
            if original is not None and until_ms > now_ms:
                if (original.value, original.key) != (new.value, new.key):
                    raise Refused("IDEMPOTENCY_CONFLICT")
                offsets.append(original.offset)
                duplicates.append(position)
                continue
            if new.expected_offset not in (None, last):
                raise Refused("OFFSET_MISMATCH")
            if 0 < topic.settings["max_bytes"] < len(new.value):
                raise Refused("TOO_LARGE")
            last += 1
            log.append(Stored(last, new.value, new.key, now_ms))
            if topic.settings["reject_when_full"] and topic.exceeds_limits(log):
                raise Refused("TOPIC_FULL")
            if new.message_id:
                ids[new.message_id] = (
                    log[-1],
                    now_ms + topic.settings["dedupe_ms"],
                    now_ms + DAY_MS,
                )
            offsets.append(last)
        if last > topic.last_offset:
            topic.active_ms = now_ms
        self.topic, topic.log, topic.ids, topic.last_offset = topic, log, ids, last
        return tuple(offsets), tuple(duplicates)

    def read(self, offset: int, from_end: bool) -> list[Stored]:
        topic = self._topic()
        return topic.after(topic.position(offset, from_end))

    def subscribe(
        self, name: str, settings: Mapping[str, Any], offset: int, from_end: bool
    ) -> tuple[bool]:
        topic = self._topic_or_new()
        if known := topic.subscriptions.get(name):
            if settings.get("ordered", known.settings["ordered"]) != known.settings["ordered"]:
                raise Refused("INVALID_ARGUMENT")
            known.settings.update(settings)
            return (False,)
        position = topic.position(offset, from_end)
        merged = {**SUBSCRIPTION_DEFAULTS, **settings}
        self.topic = topic
        topic.subscriptions[name] = Subscription(merged, position, self.last_token)
        return (True,)

    def unsubscribe(self, name: str) -> tuple[bool]:
        return (self.topic is not None and self.topic.subscriptions.pop(name, None) is not None,)

    def fetch(self, name: str, count: int, token: int) -> tuple[tuple[int, int], ...]:
        """Return the offsets and attempts of the deliveries, which get this token."""
        subscription = self._subscription(name)
        settings, delivered = subscription.settings, []
        while (
            len(delivered) < count and len(subscription.offsets("held")) < settings["max_pending"]
        ):
            one = self._next_ready(subscription)
            if one is None:
                break
            is_last = 1 < settings["max_deliveries"] <= one.attempts + 1
            if is_last and delivered:
                break
            subscription.redelivered += one.attempts > 0
            one.attempts += 1
            one.phase, one.until_ms = "held", self.now_ms + settings["ack_wait_ms"]
            one.token = token
            delivered.append((one.message.offset, one.attempts))
            if is_last:
                break
        if delivered:
            assert token > self.last_token
            self.last_token = token
        return tuple(delivered)

    def acknowledge(self, name: str, acks: Sequence[Any]) -> tuple[int, ...]:
        """Return the positions of the stale outcomes."""
        subscription, stale = self._subscription(name), []
        for position, ack in enumerate(acks):
            one = subscription.started.get(ack.offset)
            if one is None:
                is_valid = ack.kind != EXTEND and ack.token > subscription.older_tokens
            else:
                is_valid = one.token == ack.token and (ack.kind != EXTEND or one.phase == "held")
            if not is_valid:
                stale.append(position)
            elif one is not None:
                self._settle(subscription, one, ack)
                subscription.pass_turns()
        self._topic().apply_retention(self.now_ms)
        return tuple(stale)

    def redrive(self, name: str, offsets: Sequence[int], discard: bool) -> tuple[int, int]:
        subscription = self._subscription(name)
        chosen = [x for x in subscription.offsets("dead") if x in offsets or not offsets]
        for offset in chosen:
            old = subscription.started.pop(offset)
            if not discard:
                subscription.started[offset] = Started(old.message, error=old.error, was_dead=True)
        return len(chosen), 0

    def info(self, name: str) -> dict[str, Any]:
        one = self._subscription(name)
        lagging = [one.started[x].message for x in one.pending] + self._topic().after(one.position)
        return {
            "name": name,
            "lag": len(lagging),
            "lag_ms": max((self.now_ms - message.at_ms for message in lagging), default=0),
            "pending": len(one.pending),
            "in_flight": len(one.offsets("held")),
            "dead_letters": len(one.offsets("dead")),
            "position": one.position,
            "acknowledged": one.acknowledged,
            "redelivered": one.redelivered,
            "missed": one.missed,
        }

    def _next_ready(self, subscription: Subscription) -> Started | None:
        while not (ready := subscription.offsets("ready")):
            new = self._topic().after(subscription.position)
            if not new or len(subscription.pending) >= subscription.settings["max_pending"]:
                return None
            subscription.position = new[0].offset
            subscription.started[new[0].offset] = Started(new[0])
            subscription.pass_turns()
        return subscription.started[ready[0]]

    def _settle(self, subscription: Subscription, one: Started, ack: Any) -> None:
        if ack.kind == ACK:
            del subscription.started[ack.offset]
            subscription.acknowledged += 1
        elif ack.kind == EXTEND:
            one.until_ms = self.now_ms + (ack.delay_ms or subscription.settings["ack_wait_ms"])
        elif ack.kind == RELEASE:
            one.token = None
            if one.phase != "dead":
                one.phase, one.until_ms, one.attempts = "ready", NEVER, one.attempts - 1
        else:
            one.token, one.error = None, ack.error
            if one.phase != "dead":
                subscription.fail(one, self.now_ms, ack.delay_ms, final=ack.kind == REJECT)

    def _topic_or_new(self) -> Topic:
        return self.topic or Topic(dict(TOPIC_DEFAULTS), self.now_ms)

    def _topic(self) -> Topic:
        if self.topic is None:
            raise Refused("TOPIC_NOT_FOUND")
        return self.topic

    def _subscription(self, name: str) -> Subscription:
        if name not in self._topic().subscriptions:
            raise Refused("SUBSCRIPTION_NOT_FOUND")
        return self._topic().subscriptions[name]
