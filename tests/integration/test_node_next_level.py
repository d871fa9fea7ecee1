"""A node refuses a command or option of the next feature level until that level is raised."""

from __future__ import annotations

from functools import partial

import pytest

from coord.core.base.levels import HIGHEST_LEVEL, LOWEST_LEVEL
from coord.core.domain import Trim
from coord.core.domains import REGISTRY
from coord.core.tasks.commands.submit import SubmitTasks
from coord.node.codec.kinds import KIND_LEVEL
from coord.node.codec.tasks.commands import TaskKind
from coord.node.rpc import server
from coord.node.rpc.services import context
from coord.node.runtime.driver import Driver
from coord.pb.cluster_pb2 import RaiseLevelRequest
from coord.pb.task_pb2 import SetQueueRequest, SubmitRequest
from tests.support.rpc import local_node, refused
from tests.support.virtual_time import on_virtual_time


def plant_command(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(context, "KIND_LEVEL", {**KIND_LEVEL, TaskKind.SET_QUEUE: HIGHEST_LEVEL})


def plant_option(patch: pytest.MonkeyPatch) -> None:
    def take_out(command: SubmitTasks) -> None:
        for task in command.tasks:
            task.priority = 0

    spec = REGISTRY.commands[SubmitTasks]
    trims = (*spec.trims, Trim(HIGHEST_LEVEL, take_out))
    patch.setitem(REGISTRY.commands, SubmitTasks, spec._replace(trims=trims))


def submit(priority: int) -> SubmitRequest:
    return SubmitRequest(tasks=[{"queue": "q", "priority": priority}])


@pytest.mark.parametrize(
    ("plant", "what", "method", "message"),
    [
        (plant_command, "SET_QUEUE", "SetQueue", SetQueueRequest(queue="q")),
        (plant_option, "priority", "Submit", submit(priority=5)),
    ],
    ids=["command", "option"],
)
@on_virtual_time
async def test_it_is_refused_until_the_raise(monkeypatch, plant, what, method, message) -> None:
    plant(monkeypatch)
    monkeypatch.setattr(server, "Driver", partial(Driver, founding_level=LOWEST_LEVEL))
    async with local_node() as node:
        send = partial(getattr(node.stubs.tasks, method), message)
        assert (await node.stubs.tasks.Submit(submit(priority=0))).tasks
        before = node.log_index()
        _, reason, metadata, text = await refused(send())
        assert (reason, node.log_index()) == ("LEVEL_TOO_LOW", before)
        assert (metadata["level"], metadata["needed"]) == (str(LOWEST_LEVEL), str(HIGHEST_LEVEL))
        assert text.startswith(f"{what} needs feature level {HIGHEST_LEVEL}")
        assert "`coord cluster level raise`" in text
        await node.stubs.cluster.RaiseLevel(RaiseLevelRequest())
        revision = node.server.state_machine.state.revision
        await send()
        assert node.server.state_machine.state.revision > revision
