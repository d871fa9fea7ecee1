"""A request for each command about schedules, and what it decodes to."""

from __future__ import annotations

from google.protobuf.message import Message

from coord.core.batch import Command
from coord.core.mailboxes.settings import SetAgent
from coord.core.schedules import commands
from coord.core.schedules.firing import FireSchedule
from coord.core.schedules.records import Timing
from coord.core.scheduling.commands import SetLimit
from coord.core.scheduling.limits.origins import LimitDeclarer
from coord.core.scheduling.versions import AppVersion
from coord.core.tasks.declared.commands import DeclareTaskTypes
from coord.core.tasks.spec import TaskSpec
from coord.node.codec.kinds import CommandKind as K
from coord.pb import deployment_pb2, mailbox_pb2, scheduling_pb2, task_spec_pb2, workflow_pb2
from coord.pb import schedule_pb2 as pb
from coord.pb.task_type_pb2 import DeclareTaskTypesRequest
from tests.support.workflow_samples import HEADER

SCHEDULE_SAMPLES: dict[K, tuple[Message, Command]] = {
    K.PUT_SCHEDULE: (
        pb.PutScheduleRequest(
            header=HEADER,
            name="s",
            spec=pb.ScheduleSpec(
                cron="0 3 * * *",
                time_zone="Europe/Berlin",
                overlap=pb.SCHEDULE_OVERLAP_SKIP,
                catch_up_ms=5_000,
                jitter_ms=7,
                task=task_spec_pb2.TaskSpec(queue="q", payload=b"p"),
            ),
            paused=True,
        ),
        commands.PutSchedule(
            "s", Timing("0 3 * * *", "Europe/Berlin"), TaskSpec("q", b"p"), None, 1, 5_000, 7, True
        ),
    ),
    K.PAUSE_SCHEDULE: (
        pb.PauseScheduleRequest(header=HEADER, name="s", reason="r"),
        commands.PauseSchedule("s", "r"),
    ),
    K.RESUME_SCHEDULE: (
        pb.ResumeScheduleRequest(header=HEADER, name="s"),
        commands.ResumeSchedule("s"),
    ),
    K.DELETE_SCHEDULE: (
        pb.DeleteScheduleRequest(header=HEADER, name="s"),
        commands.DeleteSchedule("s"),
    ),
    K.TRIGGER_SCHEDULE: (
        pb.TriggerScheduleRequest(header=HEADER, name="s", force=True),
        commands.TriggerSchedule("s", force=True),
    ),
    K.BACKFILL_SCHEDULE: (
        pb.BackfillScheduleRequest(header=HEADER, name="s", start_unix_ms=1, end_unix_ms=2),
        commands.BackfillSchedule("s", 1, 2),
    ),
    K.FIRE_SCHEDULE: (
        pb.FireScheduleRequest(
            name="s", mod_revision=2, passed_ms=3, missed=4, skipped=5, due_ms=[6], next_ms=7
        ),
        FireSchedule("s", 2, False, 3, 4, 5, (6,), 7),
    ),
}

# The fields that exclude those above.
OTHER_SCHEDULE_FIELDS: list[tuple[K, Message, Command]] = [
    (
        K.PUT_SCHEDULE,
        pb.PutScheduleRequest(
            header=HEADER,
            name="s",
            spec=pb.ScheduleSpec(
                every_ms=100,
                workflow=pb.ScheduledWorkflow(
                    definition="d",
                    input=b"i",
                    attributes={"a": workflow_pb2.FactValue(text="b")},
                    retention_ms=9,
                ),
            ),
        ),
        commands.PutSchedule(
            "s",
            Timing(every_ms=100),
            workflow=commands.ScheduledWorkflow("d", b"i", (("a", "b"),), 9),
        ),
    ),
    (
        K.BACKFILL_SCHEDULE,
        pb.BackfillScheduleRequest(header=HEADER, name="s", cancel=True),
        commands.BackfillSchedule("s", cancel=True),
    ),
    (
        K.FIRE_SCHEDULE,
        pb.FireScheduleRequest(name="s", backfill=True, problem="p"),
        FireSchedule("s", 0, backfill=True, problem="p"),
    ),
]

_MESSAGE = deployment_pb2.AppVersion(name="2", queues=["q"], types=["t"])
_VERSION = AppVersion("2", ("q",), ("t",))

# The declarations of a version or an application.
DECLARER_FIELDS: list[tuple[K, Message, Command]] = [
    (
        K.SET_MAILBOX_AGENT,
        mailbox_pb2.SetMailboxAgentRequest(header=HEADER, name="a", version=_MESSAGE),
        SetAgent("a", None, _VERSION),
    ),
    (
        K.SET_LIMIT,
        scheduling_pb2.SetLimitRequest(header=HEADER, name="l", version=_MESSAGE),
        SetLimit("l", version=_VERSION),
    ),
    (
        K.PUT_SCHEDULE,
        pb.PutScheduleRequest(
            header=HEADER, name="s", version=_MESSAGE, same_as=pb.ScheduleSpec(every_ms=100)
        ),
        commands.PutSchedule("s", Timing(), version=_VERSION, same_as=Timing(every_ms=100)),
    ),
    (
        K.PUT_SCHEDULE,
        pb.PutScheduleRequest(header=HEADER, name="d", declared_in=["q"]),
        commands.PutSchedule("d", Timing(), declared_in=("q",)),
    ),
    (
        K.DECLARE_TASK_TYPES,
        DeclareTaskTypesRequest(header=HEADER, queue="q", application="a", schedules=["s"]),
        DeclareTaskTypes("q", "", "", application="a", schedules=("s",)),
    ),
    (
        K.DECLARE_TASK_TYPES,
        DeclareTaskTypesRequest(
            header=HEADER,
            rates={"r": scheduling_pb2.Rate(count=20, period_ms=1_000)},
            budgets={"b": scheduling_pb2.Budget(amount=5, hard=True)},
        ),
        DeclareTaskTypes(
            "",
            "",
            "",
            limits=(("b", ("budget", 5, 0, False, "", True, False)), ("r", ("rate", 20, 1_000, 2))),
        ),
    ),
    (
        K.SET_LIMIT,
        scheduling_pb2.SetLimitRequest(
            header=HEADER, declarer=scheduling_pb2.LimitDeclarer(queue="q", is_restart=True)
        ),
        SetLimit("", declarer=LimitDeclarer("q", is_restart=True)),
    ),
]
