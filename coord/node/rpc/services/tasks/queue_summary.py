"""The summary of a namespace's queues. It describes only the busiest, and adds up the others."""

from __future__ import annotations

import asyncio
from itertools import islice
from operator import attrgetter
from typing import Final

from coord.core.base.names import end_of
from coord.core.explain import queues
from coord.core.tasks.transitions import oldest_ready_since_ms
from coord.node.rpc.services.context import Backend
from coord.node.rpc.services.tasks.messages import queue_info
from coord.pb import task_pb2 as pb

_BUSIEST: Final = 5
_QUEUES_AT_ONCE: Final = 1_000  # between two turns of the event loop


async def summarize_queues(backend: Backend, namespace: str) -> pb.ListQueuesResponse:
    """Return the busiest queues, and the totals of the others."""
    busiest: list[pb.QueueInfo] = []
    others, after = pb.QueueInfo(), ""
    while True:
        state, now_ms = backend.state, backend.clock.now_ms()
        names = state.queues.keys_between(
            (namespace, after), end_of(namespace), inclusive=(False, False)
        )
        found = list(state.queues.records(islice(names, _QUEUES_AT_ONCE)))
        if not found:
            return pb.ListQueuesResponse(queues=busiest, others=others)
        after = found[-1].name[1]
        found.sort(key=lambda one: (-len(one.ready), -len(one.claimed)))
        busiest += [queue_info(queues.queue_info(state, one, now_ms)) for one in found[:_BUSIEST]]
        busiest.sort(key=lambda one: (-one.ready, -one.claimed))
        rest, displaced = found[_BUSIEST:], busiest[_BUSIEST:]
        del busiest[_BUSIEST:]
        for name in ("ready", "scheduled", "suspended", "claimed", "dead"):
            count = sum(map(len, map(attrgetter(name), rest)))
            setattr(others, name, count + sum(map(attrgetter(name), (others, *displaced))))
        times = [oldest_ready_since_ms(state.task_tables, one) for one in rest if one.ready]
        ages = [max(now_ms, state.now_ms) - one for one in times if one is not None]
        others.oldest_ready_ms = max(ages + [one.oldest_ready_ms for one in (others, *displaced)])
        await asyncio.sleep(0)
