"""The kinds of stored data that belong to a declaration: how each is found and deleted.
Everything else about ownership is the same for all of them."""

from __future__ import annotations

from collections.abc import AsyncIterator, Collection
from contextlib import suppress
from typing import Final

from coord.client.owned.records import Owner
from coord.common.advice import cited
lazy from coord.client import Client, NotFoundError, Schedule, SubscriptionInfo, TopicInfo

SUBSCRIBER_ACK_WAIT_MS: Final = 10_000
_MAX_LISTED: Final = 2_000
_MAX_CHATS: Final = 200


class Kind:
    """One kind of stored data. `option` is the keyword of `declared_by` that names that data."""

    word: str
    declared_by: str
    option: str
    harm: str  # what a declaration does if it starts without its predecessor's data
    is_partial = False  # a process may declare only some of its application's

    def default_name(self, scope: str, function: str, queue: str) -> str:
        """Return the name that 0.9.0 gave a function's data if its declaration passed none."""
        raise NotImplementedError

    def find(self, client: Client, scope: str, names: Collection[str]) -> AsyncIterator[Owner]:
        """Yield the data of a scope, or of all for "", with the owner that it suggests. That has no
        `function` if the data suggests none. A search that is cut short still includes `names`."""
        raise NotImplementedError

    def describe(self, scope: str, name: str) -> str:
        """Name the data in a message."""
        return f"{self.word} {name!r}"

    def deletion(self, scope: str, name: str) -> str:
        """Say how to delete the data."""
        raise NotImplementedError

    def _owner(self, scope: str, name: str, function: str = "", queue: str = "") -> Owner:
        return Owner(self.word, scope, name, function, queue)


class _Subscriptions(Kind):
    word, option, harm = "subscription", "subscription", "handle old messages again"
    declared_by = "@agent.subscribe"

    def default_name(self, scope: str, function: str, queue: str) -> str:
        return function if queue == "default" else f"{function}@{queue}"

    async def find(
        self, client: Client, scope: str, names: Collection[str]
    ) -> AsyncIterator[Owner]:
        topics = [scope]
        if not scope:
            listed = await client.topics.list(limit=_MAX_LISTED)
            topics = [one.name for one in listed if one.subscription_count]
        for topic in topics:
            with suppress(NotFoundError):
                for one in (await client.topics.get(topic)).subscriptions:
                    yield self._suggested(topic, one)

    def _suggested(self, topic: str, one: SubscriptionInfo) -> Owner:
        settings = one.settings
        marks = settings.ack_wait_ms, settings.max_deliveries, settings.backoff_ms
        if marks != (SUBSCRIBER_ACK_WAIT_MS, 0, 0):  # a consumer's, not a subscriber's
            return self._owner(topic, one.name)
        function, _, queue = one.name.partition("@")
        return self._owner(topic, one.name, function, queue or "default")

    def describe(self, scope: str, name: str) -> str:
        return f"subscription {name!r} of topic {scope!r}"

    def deletion(self, scope: str, name: str) -> str:
        return cited("coord topic unsubscribe", scope, name)


class _Schedules(Kind):
    word, option, harm = "schedule", "name", "run alongside it, and ignore its pause"
    declared_by = "@agent.schedule"

    def default_name(self, scope: str, function: str, queue: str) -> str:
        return function

    async def find(
        self, client: Client, scope: str, names: Collection[str]
    ) -> AsyncIterator[Owner]:
        found = await client.schedules.list(limit=_MAX_LISTED)
        if len(found) == _MAX_LISTED:
            for name in {*names} - {one.name for one in found}:
                with suppress(NotFoundError):
                    found.append(await client.schedules.get(name))
        for one in found:
            yield self._suggested(one)._replace(is_dropped=bool(one.retired_by))

    def _suggested(self, one: Schedule) -> Owner:
        if one.task is None:
            return self._owner("", one.name)
        function = one.name if one.task.type == one.name else ""
        return self._owner("", one.name, function, one.task.queue)

    def deletion(self, scope: str, name: str) -> str:
        return cited("coord schedule delete", name)


class _Chats(Kind):
    word, option, harm = "chat", "conversations", "forget its conversations"
    declared_by = "@chat_task"

    def default_name(self, scope: str, function: str, queue: str) -> str:
        return f"{queue}/{function}"

    async def find(
        self, client: Client, scope: str, names: Collection[str]
    ) -> AsyncIterator[Owner]:
        """Read one conversation of each chat, and skip its others."""
        seen, after = set[str](), ""
        for _ in range(_MAX_CHATS):
            if not (found := await client.topics.list("chat/", limit=1, after=after)):
                return
            prefix = found[0].name.rpartition("/")[0]
            after = max(found[0].name, f"{prefix}/\U0010ffff" if "/" in prefix else "")
            if "/" in prefix and not found[0].settings.max_age_ms:
                seen.add(name := prefix.removeprefix("chat/"))
                yield self._suggested(name)
        for name in {*names} - seen:
            if await client.topics.list(f"chat/{name}/", limit=1):
                yield self._suggested(name)

    def _suggested(self, name: str) -> Owner:
        queue, _, function = name.rpartition("/")
        return self._owner("", name, function if queue else "", queue)

    def deletion(self, scope: str, name: str) -> str:
        topics = cited("coord topic list", f"chat/{name}/")
        return f"`coord topic delete` for each topic of {topics}"


class _Receipts(Kind):
    word, option, harm = "webhook endpoint", "name", "accept its deliveries again"
    declared_by = "webhook_app"
    is_partial = True

    def default_name(self, scope: str, function: str, queue: str) -> str:
        return f"{scope}/{queue}/{function}"

    async def find(
        self, client: Client, scope: str, names: Collection[str]
    ) -> AsyncIterator[Owner]:
        found = await client.topics.list("webhook/", limit=_MAX_LISTED)
        if len(found) == _MAX_LISTED:
            for name in {f"webhook/{one}" for one in names} - {one.name for one in found}:
                with suppress(NotFoundError):
                    found.append(await client.topics.get(name))
        for one in found:
            if one.messages:  # otherwise its receipts have expired
                yield self._suggested(scope, one)

    def _suggested(self, scope: str, topic: TopicInfo) -> Owner:
        name = topic.name.removeprefix("webhook/")
        provider, _, rest = name.partition("/")
        queue, _, function = rest.rpartition("/")
        if queue and scope in ("", provider):
            return self._owner(provider, name, function, queue)
        return self._owner(scope, name)

    def deletion(self, scope: str, name: str) -> str:
        return cited("coord topic delete", f"webhook/{name}")


SUBSCRIPTION: Final = _Subscriptions()
SCHEDULE: Final = _Schedules()
CHAT: Final = _Chats()
RECEIPTS: Final = _Receipts()
KINDS: Final = (SUBSCRIPTION, SCHEDULE, CHAT, RECEIPTS)
