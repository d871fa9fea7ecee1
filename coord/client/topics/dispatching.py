"""The atomic exchange of deliveries for tasks."""

from __future__ import annotations

from collections.abc import Sequence

from coord.client.context import ClientContext
from coord.client.durations import Duration
from coord.client.task_spec import TaskSpec
from coord.client.tasks.convert import spec_message
from coord.client.tasks.tasks import SUBMIT
from coord.client.topics.types import Delivery
from coord.common.tracing.baggage import BAGGAGE_HEADER
from coord.pb.common_pb2 import TraceContext
from coord.pb.task_pb2 import SubmitRequest
from coord.pb.workflow_pb2 import CommittedAck


class Dispatcher:
    """The requests of `topics.dispatch` for one client."""

    def __init__(self, core: ClientContext) -> None:
        self._core = core

    async def dispatch(
        self, pairs: Sequence[tuple[Delivery, TaskSpec]], timeout_ms: Duration | None
    ) -> list[str]:
        """Acknowledge the deliveries, submit their tasks, and return the task IDs."""
        if not pairs:
            return []
        tasks = [spec_message(spec) for _, spec in pairs]
        acks = [
            CommittedAck(
                topic=one.topic, subscription=one.subscription, offset=one.offset, token=one.token
            )
            for one, _ in pairs
        ]
        traces = [
            TraceContext(
                traceparent=one.headers.get("traceparent"), baggage=one.headers.get(BAGGAGE_HEADER)
            )
            for one, _ in pairs
        ]
        reply = await self._core.write(
            SUBMIT,
            lambda header: SubmitRequest(header=header, tasks=tasks, acks=acks, traces=traces),
            timeout_ms,
        )
        return [one.task_id for one in reply.tasks]
