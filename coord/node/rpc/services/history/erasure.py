"""coord.v1.Erasure: the search for what `coord erase` removes, and the progress of the nodes."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from functools import partial
from typing import Final

from coord.core.base.access import Thing
from coord.core.base.bounds import check_labels, check_range, check_utf8_size
from coord.core.base.limits import LIMITS
from coord.core.erasure.commands import ADMINISTERS, MAX_KEYS, check_kind
from coord.core.erasure.kinds import HISTORY, KEYS, KINDS, SHAPES, find_page, has_keys
from coord.core.erasure.runs import fork_source
from coord.core.erasure.state import Found, Wanted, key_parts, key_text
from coord.core.tasks.labels import MAILBOX_LABEL
from coord.core.tasks.records import task_id_of
from coord.node.history.records import Head
from coord.node.history.search import fork_source_of, list_runs
from coord.node.history.store import Store
from coord.node.history.terms import Filter
from coord.node.rpc.call import Call, Method, Route, read_method
from coord.node.rpc.needs import reads
from coord.node.rpc.services.context import Backend, checked
from coord.node.rpc.services.history.threads import THREADS, threads_page
from coord.node.runtime import errors
from coord.pb import erasure_pb2 as pb
from coord.replication.port import DiskFault, Member

_PATH: Final = "/coord.v1.Erasure/"
_PAGE_RUNS: Final = 500
_PAGE_BYTES: Final = 2 * 1024 * 1024
_COPY_RETRY_MS: Final = 500
_BLOCKING_ALARMS: Final = {*DiskFault, "SNAPSHOT_FAILED"} - {DiskFault.SLOW}
_ASK_TIMEOUT_S: Final = 1.5


class ErasureService:
    """The reads of an erasure."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend

    def methods(self) -> Iterable[Method]:
        """Yield the methods of this service."""
        yield read_method(f"{_PATH}Find", self.find, ADMINISTERS, _PAGE_BYTES)
        yield Method(f"{_PATH}Status", self.status, Route.HERE, needs=reads(Thing.CLUSTER))

    async def find(self, call: Call) -> bytes:
        """Return a page of the records of one kind."""
        request, backend = call.parse(pb.FindErasableRequest), self._backend
        if request.kind == THREADS:
            state = await backend.read(call, answer_bytes=_PAGE_BYTES)
            return backend.show(threads_page(state.kv, request.cursor))
        wanted = _wanted_in(request, call.namespace)
        after = key_parts(request.cursor, SHAPES[request.kind]) if request.cursor else None
        if request.cursor and after is None:
            raise errors.invalid("cursor must be that of the previous page", "cursor")
        state = await backend.read(call, answer_bytes=_PAGE_BYTES)
        checked(check_kind(request.kind, state.level))
        tables = state.parts["erasure"]
        if request.kind == HISTORY:
            self._require_copied_history()
            span = request.after_revision, after[0] if after else 0
            page, cursor = await backend.history.read(partial(_history_page, wanted, *span))
            self._require_copied_history()  # the read may have dropped a damaged segment
        elif request.kind == KEYS:
            used = [one for one in wanted.prefixes if has_keys(tables, one)]
            page, cursor = {key_text([one]): Found(one, matches=True) for one in used}, ""
        else:
            page, cursor = find_page(tables, wanted, KINDS[request.kind], after)
        records = [pb.Erasable(key=key, **found._asdict()) for key, found in page.items()]
        return backend.show(pb.FindErasableResponse(records=records, cursor=cursor))

    def _require_copied_history(self) -> None:
        """A plan made from an incomplete history would miss runs that other members have."""
        status = self._backend.history_copy
        if status is not None and (why := status()):
            raise errors.busy(
                _COPY_RETRY_MS,
                f"the leader's run history is incomplete ({why}); start or remove any member that "
                "is down, and try again when the history check of 'coord doctor' passes",
            )

    async def status(self, call: Call) -> bytes:
        """Return how far each member has wiped its files."""
        request, backend = call.parse(pb.ErasureStatusRequest), self._backend
        members = () if request.local else backend.replicator.status().members
        others = [self._ask(one) for one in members if one.node_id != backend.node_id]
        own = pb.NodeErasure(id=backend.node_id, available=bool(backend.leadership.leader_id))
        if backend.wipe_status is None:  # the node has no files
            own.wiped_revision = backend.state.revision
        else:
            own.wiped_revision, own.activity, own.problem = backend.wipe_status()
            alarms = [one for one in backend.replicator.status().alarms if one in _BLOCKING_ALARMS]
            if alarms and not own.problem:  # the wipe would wait without an error
                own.problem = f"cannot wipe its files while it has the alarm {alarms[0]}"
        nodes = sorted([own, *await asyncio.gather(*others)], key=lambda one: one.id)
        return pb.ErasureStatusResponse(nodes=nodes).SerializeToString()

    async def _ask(self, member: Member) -> pb.NodeErasure:
        request = pb.ErasureStatusRequest(local=True).SerializeToString()
        ask = self._backend.forwarder.ask
        raw = await ask(member.client_address, f"{_PATH}Status", request, _ASK_TIMEOUT_S)
        nodes = pb.ErasureStatusResponse.FromString(raw or b"").nodes
        silent = pb.NodeErasure(id=member.node_id)
        return next((one for one in nodes if one.id == member.node_id), silent)


def _wanted_in(request: pb.FindErasableRequest, namespace: str) -> Wanted:
    checked(check_kind(request.kind) or check_labels(dict(request.labels)))
    checked(check_range("prefixes", len(request.prefixes), 0, MAX_KEYS))
    for prefix in request.prefixes:
        if not prefix:
            raise errors.invalid("an empty prefix would match all keys", "prefixes")
        checked(check_utf8_size("prefixes", prefix, LIMITS.max_key_bytes))
    return Wanted(namespace, dict(request.labels), tuple(request.prefixes))


def _history_page(
    wanted: Wanted, after: int, before: int, store: Store
) -> tuple[dict[str, Found], str]:
    """Expired runs are included, because they stay on disk for a while."""
    heads, cursor = list_runs(store, Filter(wanted.namespace), _PAGE_RUNS, before)
    page = {str(one.serial): _found(store, wanted, one) for one in heads if one.revision > after}
    return page, str(cursor) if cursor > after else ""


def _found(store: Store, wanted: Wanted, head: Head) -> Found:
    is_own_task = head.queue and not (head.parent or head.workflow_id)
    return wanted.compare(head.id or task_id_of(head.serial), head.labels)._replace(
        serial=head.serial,
        parent=head.parent,
        workflow_id=head.workflow_id,
        forked_from=fork_source(head.labels) if head.queue else fork_source_of(store, head),
        mailbox=dict(head.labels).get(MAILBOX_LABEL, "") if is_own_task else "",
        is_workflow=not head.queue,
        recorded=head.revision,
    )
