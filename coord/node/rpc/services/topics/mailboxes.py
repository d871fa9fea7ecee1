"""coord.v1.Mailboxes: the reads, and the wait for a reply."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable
from itertools import islice
from typing import Any, Final

from coord.core.base.access import Need, Span, Spans, Thing, Verb, beginning_with, only
from coord.core.base.bounds import too_many
from coord.core.base.limits import LIMITS
from coord.core.base.names import Name, end_of
from coord.core.base.paging import page_limit
from coord.core.base.values import Read, Value, size_of
from coord.core.domains import text_of
from coord.core.mailboxes.holding import why_held
from coord.core.mailboxes.instances import agent_of, instance_of
from coord.core.mailboxes.pausing import paused_instance
from coord.core.mailboxes.requests import MailboxEvent, failure_of
from coord.core.mailboxes.rights import check_author
from coord.core.mailboxes.state import GROUP_PREFIX, MailboxTables, Request, mailbox_tables
from coord.core.state import State
from coord.core.tasks.records import task_id_of
from coord.core.topics.pending import available
from coord.core.topics.queries import subscription_info, topic_step
from coord.core.topics.records import TOPIC_PREFIX
from coord.node.rpc.call import Call, Method, read_method
from coord.node.rpc.needs import reads
from coord.node.rpc.paging import MAX_PAGE_BYTES, page_of
from coord.node.rpc.services.context import Backend, checked
from coord.node.runtime.watches import subject
from coord.pb import mailbox_pb2 as pb

_PATH: Final = "/coord.v1.Mailboxes/"


def _spans(kind: Any, of: Callable[[Any], Iterable[Span]]) -> Spans:
    def spans(state: State, namespace: str, call: Call) -> Iterable[Span]:
        return of(call.parse(kind))

    return spans


def _polled(request: pb.ListReadyMailboxesRequest) -> Iterable[Span]:
    return [only(TOPIC_PREFIX + one) for one in islice(request.mailboxes, LIMITS.max_batch_items)]


_ASKED: Final = _spans(pb.GetReplyRequest, lambda m: [only(TOPIC_PREFIX + m.mailbox)])
_POLLED: Final = _spans(pb.ListReadyMailboxesRequest, _polled)
_LISTED: Final = _spans(
    pb.ListMailboxesRequest, lambda m: [beginning_with(TOPIC_PREFIX + m.prefix)]
)
_GROUP: Final = _spans(pb.ListGroupMembersRequest, lambda m: [only(GROUP_PREFIX + m.group)])
_ALL: Final = _spans(pb.ListMailboxAgentsRequest, lambda m: [beginning_with(TOPIC_PREFIX)])


class MailboxService:
    """Mailboxes, their groups and agents, and the replies to clients."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend

    def methods(self) -> Iterable[Method]:
        """Yield the methods of this service."""
        topic, page = Thing.TOPIC, MAX_PAGE_BYTES
        yield Method(f"{_PATH}GetReply", self.get_reply, needs=(Need(Verb.SUBMIT, topic, _ASKED),))
        yield read_method(f"{_PATH}ListReady", self.ready, (Need(Verb.WORK, topic, _POLLED),))
        yield read_method(f"{_PATH}List", self.list_mailboxes, reads(topic, _LISTED), page)
        yield read_method(f"{_PATH}ListMembers", self.members, reads(topic, _GROUP), page)
        yield read_method(f"{_PATH}ListAgents", self.agents, reads(topic, _ALL), page)

    @property
    def _tables(self) -> MailboxTables:
        return mailbox_tables(self._backend.state)

    async def get_reply(self, call: Call) -> bytes:
        """Return the reply to a request of the caller's user, and wait for it if there is none."""
        request, backend = call.parse(pb.GetReplyRequest), self._backend
        until, loop = backend.wait_until(call, request.wait_ms), asyncio.get_running_loop()
        caller = backend.rules.caller(call)

        def ended() -> Request | None:
            found = self._tables.requests.get(request.request_id)
            if found is None or found.mailbox != (call.namespace, request.mailbox):
                return None
            if found.task or (found.reply is None and not found.failure):
                return None
            return found if caller is None or found.user in ("", caller.user) else None

        def reply() -> Value | None:
            found = ended()
            return None if found is None else checked(failure_of(found) or found).reply

        def build(read: Read) -> pb.GetReplyResponse:
            value = reply()
            return pb.GetReplyResponse(value=None if value is None else read(value))

        replied = subject(MailboxEvent.REPLIED, str(request.request_id))
        with backend.parked(call), backend.watches.watch((replied,)) as watch:
            await backend.newest()
            while ended() is None and await watch.wait(until - loop.time()):
                pass
        await call.room(size_of(reply() or b""))
        return backend.show(await backend.with_values(call, build))

    async def ready(self, call: Call) -> bytes:
        """Return which of some mailboxes have a message."""
        names, most = call.parse(pb.ListReadyMailboxesRequest).mailboxes, LIMITS.max_batch_items
        checked(too_many("mailboxes", most, "items", len(names)) if len(names) > most else None)
        state, response = await self._backend.read(call), pb.ListReadyMailboxesResponse()
        for name in names:
            subscription = self._tables.subscription((call.namespace, name))
            if subscription is not None and available(state.ctx, subscription):
                response.mailboxes.append(name)
        return self._backend.show(response)

    async def list_mailboxes(self, call: Call) -> bytes:
        """Return a page of mailboxes by name."""
        request, backend = call.parse(pb.ListMailboxesRequest), self._backend
        state = await backend.read(call, answer_bytes=MAX_PAGE_BYTES)
        namespace, prefix = call.namespace, TOPIC_PREFIX + request.prefix
        page = await page_of(
            lambda count, after: topic_step(
                self._tables.topics, namespace, prefix, count, after, held=request.held
            ),
            lambda topic: self._info(namespace, topic),
            page_limit(state.limits, request.limit),
            request.after_name and TOPIC_PREFIX + request.after_name,
        )
        return backend.show(pb.ListMailboxesResponse(mailboxes=page.items, more=page.more))

    def _info(self, namespace: str, topic: str) -> pb.MailboxInfo:
        tables, name = self._tables, (namespace, topic.removeprefix(TOPIC_PREFIX))
        instance, subscription = instance_of(tables, name), tables.subscription(name)
        info = pb.MailboxInfo(
            name=name[1],
            unread=tables.topics.topics[(namespace, topic)].count,
            waiting=len(tables.tasks.mail.waiting.get(name) or ()),
            task_id=task_id_of(instance) if instance else "",
            blocked=self._why_blocked(name) or why_held(tables, name),
        )
        if paused := paused_instance(tables, name):
            info.paused_task_id = task_id_of(paused)
        if (saved := tables.saved.get(name)) is not None:
            info.saved_by_task_id = task_id_of(saved.task)
        if subscription is not None:
            found = subscription_info(tables.topics, subscription, self._backend.clock.now_ms())
            info.unread, info.oldest_ms = found.lag, found.lag_ms
            info.dead_letters = found.dead_letters
        return info

    def _why_blocked(self, mailbox: Name) -> str:
        refused = check_author(self._backend.state.ctx, mailbox, agent_of(self._tables, mailbox))
        return "" if refused is None else text_of(refused)

    async def members(self, call: Call) -> bytes:
        """Return the mailboxes of a group."""
        group = call.parse(pb.ListGroupMembersRequest).group
        await self._backend.read(call, answer_bytes=MAX_PAGE_BYTES)
        names = self._tables.members_of(call.namespace, group)
        return self._backend.show(pb.ListGroupMembersResponse(mailboxes=names))

    async def agents(self, call: Call) -> bytes:
        """Return the declared agents."""
        call.parse(pb.ListMailboxAgentsRequest)
        await self._backend.read(call, answer_bytes=MAX_PAGE_BYTES)
        agents, response = self._tables.agents, pb.ListMailboxAgentsResponse()
        for name in agents.keys_between((call.namespace, ""), end_of(call.namespace)):
            spec, author = agents[name].spec, agents[name].author
            response.agents.add(
                name=name[1],
                queue=spec.queue,
                type=spec.type,
                author="" if author is None else author.user,
                blocked=self._why_blocked(name),
            )
        return self._backend.show(response)
