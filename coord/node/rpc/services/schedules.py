"""coord.v1.Schedules: the reads, and the commands that need a calendar."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from contextlib import suppress
from itertools import islice
from typing import Final

from coord.common.cron import CronError, calendar_of, check_cron, normal_form
from coord.core.base.access import Thing
from coord.core.base.paging import Step, page_limit
from coord.core.domains import text_of
from coord.core.schedules.commands import (
    BackfillBegun,
    BackfillSchedule,
    PutSchedule,
    backfill_end_ms,
)
from coord.core.schedules.errors import schedule_not_found
from coord.core.schedules.queries import list_step, status_of
from coord.core.schedules.records import NEVER, Schedule, Timing
from coord.core.schedules.runs import run_id_of
from coord.core.schedules.state import schedule_tables
from coord.core.workflows.state.tables import find_definition, flow_tables
from coord.node.codec.schedules import ScheduleKind, spec_message
from coord.node.rpc.call import Call, Method, read_method
from coord.node.rpc.needs import begins, named, reads
from coord.node.rpc.paging import MAX_PAGE_BYTES, page_of
from coord.node.rpc.services.context import Backend, accepted
from coord.node.rpc.status import refusal
from coord.node.runtime import errors
from coord.node.runtime.schedules.planning import regular_calendar
from coord.pb import schedule_pb2 as pb

MAX_BACKFILL_RUNS: Final = 100_000
_PATH: Final = "/coord.v1.Schedules/"
_UPCOMING: Final = 5
_COUNTED_AT_ONCE: Final = 200


class ScheduleService:
    """Schedules of tasks and workflows."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend

    def methods(self) -> Iterable[Method]:
        """Return the methods of this service."""
        one = reads(Thing.SCHEDULE, named(pb.GetScheduleRequest, "name"))
        many = reads(Thing.SCHEDULE, begins(pb.ListSchedulesRequest, "prefix"))
        yield Method(f"{_PATH}Put", self.put, needs=None, writes=True)
        yield Method(f"{_PATH}Backfill", self.backfill, needs=None, writes=True)
        yield read_method(f"{_PATH}Get", self.get, one)
        yield read_method(f"{_PATH}List", self.list_schedules, many, MAX_PAGE_BYTES)

    async def put(self, call: Call) -> bytes:
        """Check the cron expression and its zone, which the state machine cannot do."""
        backend, kind = self._backend, ScheduleKind.PUT_SCHEDULE
        command, request_id = backend.decode(kind, call, normalize=_separate_with_spaces)
        assert isinstance(command, PutSchedule)
        if command.timing.cron and not backend.is_repeat(request_id):
            backend.authorize(call, command)
            try:
                check_cron(command.timing.cron, command.timing.time_zone, backend.clock.wall_ms())
            except CronError as error:
                raise _invalid(error) from None
        if not backend.is_repeat(request_id):
            self._note_respelling(call, command)
        reply = accepted(await backend.submit(kind, call, command, request_id))
        return backend.respond(call, kind, command, reply)

    def _note_respelling(self, call: Call, command: PutSchedule) -> None:
        found = schedule_tables(self._backend.state).schedules.get((call.namespace, command.name))
        if found is None or found.timing == command.timing:
            return
        with suppress(CronError):  # this node's tzdata lacks the stored zone
            if normal_form(*found.timing) == normal_form(*command.timing):
                request = pb.PutScheduleRequest.FromString(call.raw)
                request.same_as.CopyFrom(pb.ScheduleSpec(**found.timing._asdict()))
                call.rewrite(request)
                command.same_as = found.timing

    async def backfill(self, call: Call) -> bytes:
        """Bound the size of a backfill, and report it."""
        backend, kind = self._backend, ScheduleKind.BACKFILL_SCHEDULE
        command, request_id = backend.decode(kind, call)
        assert isinstance(command, BackfillSchedule)
        is_repeat = backend.is_repeat(request_id)
        if not is_repeat:
            backend.authorize(call, command)
        state = await backend.newest()
        schedule = schedule_tables(state).schedules.get((call.namespace, command.name))
        if schedule is None or command.cancel:
            accepted(await backend.submit(kind, call, command, request_id))
            return backend.show(pb.BackfillScheduleResponse())
        timing, start_ms = schedule.timing, command.start_unix_ms
        end_ms = backfill_end_ms(schedule, command, backend.clock.wall_ms())
        runs = await _count(timing, start_ms, end_ms)
        if runs > MAX_BACKFILL_RUNS and not is_repeat:
            raise errors.invalid(
                f"the period has more than {MAX_BACKFILL_RUNS:,} due times: backfill it in parts",
                "start_unix_ms",
            )
        reply = accepted(await backend.submit(kind, call, command, request_id))
        assert isinstance(reply, BackfillBegun)
        # Time has passed since the count, or since the first attempt of a repeated request.
        runs += await _count(timing, max(start_ms, end_ms), reply.end_ms)
        runs -= await _count(timing, max(start_ms, reply.end_ms), end_ms)
        return backend.show(pb.BackfillScheduleResponse(runs=max(runs, 0)))

    async def get(self, call: Call) -> bytes:
        """Return one schedule."""
        name = call.parse(pb.GetScheduleRequest).name
        state = await self._backend.read(call)
        schedule = schedule_tables(state).schedules.get((call.namespace, name))
        if schedule is None:
            raise refusal(schedule_not_found(name))
        return self._backend.show(pb.GetScheduleResponse(schedule=self._info(schedule, _UPCOMING)))

    async def list_schedules(self, call: Call) -> bytes:
        """List the schedules of the caller's namespace."""
        request, backend = call.parse(pb.ListSchedulesRequest), self._backend
        state = await backend.read(call, answer_bytes=MAX_PAGE_BYTES)

        def step(count: int, after: str) -> Step:
            return list_step(backend.state, call.namespace, request.prefix, count, after)

        limit = page_limit(state.limits, request.limit)
        page = await page_of(step, lambda one: self._info(one, 1), limit, request.after)
        return backend.show(pb.ListSchedulesResponse(schedules=page.items, more=page.more))

    def _info(self, schedule: Schedule, upcoming: int) -> pb.ScheduleInfo:
        now_ms = self._backend.clock.wall_ms()
        times = _upcoming(schedule, now_ms, upcoming)
        status = status_of(self._backend.state, schedule, min(times, default=0), now_ms, text_of)
        info = pb.ScheduleInfo(
            name=schedule.name[1],
            spec=spec_message(schedule),
            state=status.state,
            explanation=status.explanation,
            paused=schedule.pause is not None,
            retired_by=schedule.retired_by,
            author="" if schedule.author is None else schedule.author.user,
            next_unix_ms=times,
            started=schedule.started,
            skipped=schedule.skipped,
            missed=schedule.missed,
            last_error="" if schedule.problem is None else text_of(schedule.problem.refusal),
        )
        if definition := schedule.target.definition:
            flows = flow_tables(self._backend.state)
            stored = find_definition(flows, schedule.name[0], definition)
            info.workflow_name = definition if stored is None else stored.definition.name
        if (run := schedule.last_run) is not None:
            info.last_run_id, info.last_due_unix_ms = run_id_of(run), run.due_ms
            info.last_run_is_workflow = bool(run.workflow_id)
        if (backfill := schedule.backfill) is not None:
            info.backfill_start_unix_ms = backfill.after_ms + 1
            info.backfill_end_unix_ms = backfill.end_ms
        return info


def _upcoming(schedule: Schedule, now_ms: int, count: int) -> list[int]:
    """Return the next due times; of a paused schedule, those that would follow a resume."""
    is_paused = schedule.pause is not None
    if count == 1 and not is_paused and 0 < schedule.next_ms < NEVER:
        return [schedule.next_ms]
    after_ms = max(schedule.after_ms, now_ms) if is_paused else schedule.after_ms
    try:
        return list(islice(regular_calendar(schedule).after(after_ms), count))
    except CronError:  # this node's tzdata lacks the zone
        return []


async def _count(timing: Timing, start_ms: int, end_ms: int) -> int:
    """Count the due times of a period, until they exceed the limit of a backfill."""
    total, after_ms = 0, start_ms - 1
    while True:
        try:
            times, after_ms, more = calendar_of(*timing).count(
                after_ms, end_ms - 1, _COUNTED_AT_ONCE
            )
        except CronError as error:
            raise _invalid(error) from None
        total += times
        if not more or total > MAX_BACKFILL_RUNS:
            return total
        await asyncio.sleep(0)


def _invalid(error: CronError) -> errors.CallError:
    metadata = {"field": error.field, "position": str(error.position)}
    return errors.CallError(
        errors.Code.INVALID_ARGUMENT, "INVALID_ARGUMENT", str(error), metadata=metadata
    )


def _separate_with_spaces(request: pb.PutScheduleRequest) -> bool:
    """Replace the tabs and the line ending of a crontab's line, which the state machine rejects."""
    cron = request.spec.cron.rstrip("\r\n").replace("\t", " ")
    if cron == request.spec.cron:
        return False
    request.spec.cron = cron
    return True
