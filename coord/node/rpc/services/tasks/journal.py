"""coord.v1.Journal: what the handlers of tasks have done."""

from __future__ import annotations

from collections.abc import Iterable

from coord.core.base.access import Thing
from coord.core.base.limits import LIMITS
from coord.core.base.paging import page_limit
from coord.core.journal.commands import JournalWritten, WriteJournal
from coord.core.journal.forking import check_fork
from coord.core.journal.inputs import NO_SPACE
from coord.core.journal.queries import entry_step, journal_of, read_journal
from coord.node.codec.tasks.journal import JournalKind
from coord.node.codec.tasks.journal_entries import entry_message
from coord.node.rpc.call import Call, Method, read_method
from coord.node.rpc.needs import queues_of, reads
from coord.node.rpc.paging import MAX_PAGE_BYTES, page_of
from coord.node.rpc.services.context import Backend, accepted, checked
from coord.node.rpc.status import refusal
from coord.node.rpc.value_reads import ValueReader
from coord.pb import journal_pb2 as pb

_PATH = "/coord.v1.Journal/"
_KIND = JournalKind.WRITE_JOURNAL
_MAX_ENTRY_BYTES = (
    LIMITS.max_payload_bytes + LIMITS.max_step_input_bytes + LIMITS.max_journal_key_bytes + 1_024
)


_QUEUE = queues_of(pb.ReadJournalRequest, lambda request: (request.task_id,))


class JournalService:
    """The journals of tasks."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend

    def methods(self) -> Iterable[Method]:
        """Yield the methods of this service."""
        yield Method(f"{_PATH}Write", self.write, needs=None, writes=True, merges=True)
        yield read_method(
            f"{_PATH}Read", self.read, reads(Thing.QUEUE, _QUEUE), MAX_PAGE_BYTES + _MAX_ENTRY_BYTES
        )

    async def write(self, call: Call) -> bytes:
        """Make entries, and return those that were there already."""
        backend = self._backend
        command, request_id = backend.decode(_KIND, call)
        assert isinstance(command, WriteJournal)
        if any(item.input for item in command.items):
            self._drop_inputs_without_space(call, command)
        reply = accepted(await backend.submit(_KIND, call, command, request_id))
        assert isinstance(reply, JournalWritten)
        if any(item.known for item in reply.items):
            await call.room(MAX_PAGE_BYTES, applied=True)
        return await backend.respond_with_values(call, _KIND, command, reply)

    def _drop_inputs_without_space(self, call: Call, command: WriteJournal) -> None:
        backend = self._backend
        if backend.quota.admits_inputs(backend.state, backend.leadership.members.values()):
            return
        request = pb.WriteJournalRequest.FromString(call.raw)
        for item, message in zip(command.items, request.items, strict=True):
            if item.input:
                item.input = message.input = NO_SPACE
        call.rewrite(request)

    async def read(self, call: Call) -> bytes:
        """Return a page of a journal, in order."""
        request = call.parse(pb.ReadJournalRequest)
        backend = self._backend
        state = await backend.read(call, answer_bytes=MAX_PAGE_BYTES + _MAX_ENTRY_BYTES)
        caller = backend.rules.caller(call)
        task = checked(
            read_journal(state, request.task_id, request.fencing_token, call.namespace, caller)
        )
        serial, cannot_fork = task.serial, ""
        if request.check_fork and (why := check_fork(state, caller, task, request.after_number)):
            cannot_fork = refusal(why).message

        reader = ValueReader(backend.values, call)
        reader.task_id = request.task_id

        def show(number: int) -> pb.JournalEntry:
            entry = journal_of(backend.state).entries[serial, number]
            return entry_message(
                number,
                entry,
                reader.read,
                omit_outcome=request.omit_outcomes,
                keep_input=request.keep_inputs,
            )

        page = await page_of(
            lambda count, behind: entry_step(backend.state, serial, count, behind),
            show,
            page_limit(state.limits, request.limit),
            request.after_number,
            reader,
        )
        return backend.show(
            pb.ReadJournalResponse(entries=page.items, more=page.more, cannot_fork=cannot_fork)
        )
