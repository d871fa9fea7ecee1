"""The options of a task: everything that submits tasks takes all of them."""

from __future__ import annotations

import inspect
import typing
from dataclasses import fields
from datetime import timedelta
from typing import Any

import pytest

from coord.cli.tasks.options import FLAGS
from coord.client import SubmittedTask, TaskOptions, TaskSpec
from coord.client.sync.tasks import Tasks as BlockingTasks
from coord.client.tasks.convert import spec_from, spec_message
from coord.client.tasks.tasks import Tasks
from coord.core.scheduling.needs import Demands, Needs, Op, Term
from coord.core.tasks import spec as core
from coord.core.tasks.commands.submit import SubmitTasks
from coord.node.codec.commands import decode_request
from coord.node.codec.kinds import CommandKind
from coord.node.rpc.services.tasks import messages as task_wire
from coord.pb import scheduling_pb2
from coord.pb import task_pb2 as pb
from tests.support.cli import Cli

ALL: dict[str, Any] = {
    "priority": -1,
    "idempotency_key": "once",
    "type": "kind",
    "delay_ms": 2,
    "not_before_unix_ms": 3,
    "max_attempts": 4,
    "backoff_initial_ms": 5,
    "backoff_max_ms": 6,
    "backoff_multiplier_permille": 2_007,
    "attempt_timeout_ms": 8,
    "progress_timeout_ms": 9,
    "total_timeout_ms": 10,
    "retention_ms": 11,
    "labels": {"a": "1"},
    "max_lost_leases": 12,
    "schedule_to_start_timeout_ms": 13,
    "retry_jitter_permille": 14,
    "on_exhausted": 1,
    "requires": ("gpu=a100", "zone in (us, asia)"),
    "resources": {"gpu": 1},
    "limits": {"openai": 2},
    "concurrency_key": "ada",
    "concurrency_limit": 3,
    "fairness_key": "acme",
    "deadline_ms": 13,
    "weight": 14,
    "size": 15,
    "concurrency_strategy": 2,
    "affinity_key": "ada",
    "affinity_wait_ms": 16,
    "payload_form": 2,
    "cache_ms": 17,
    "debounce_ms": 18,
    "debounce_max_wait_ms": 19,
    "clean_up_after_ms": 20,
}
# How those options are written on the command line that are not `--name value`.
WRITTEN = {
    "labels": ["--label", "a=1"],
    "requires": ["--require", "gpu=a100", "--require", "zone in (us, asia)"],
    "resources": ["--resource", "gpu=1"],
    "limits": ["--limit", "openai=2"],
}
WORDS = {"on_exhausted": "pause", "concurrency_strategy": "cancel-oldest", "payload_form": "named"}
# The message has what schedules a task in a message of its own, `needs`.
_OTHERS = {one.name for one in pb.TaskSpec.DESCRIPTOR.fields} - {"queue", "payload", "needs"}
_REQUIREMENTS = {"requirements": "requires"}
_NEEDS = {_REQUIREMENTS.get(one.name, one.name) for one in scheduling_pb2.Needs.DESCRIPTOR.fields}
_NEEDS -= {"exclusive"}  # it follows from the limit and the strategy
IN_THE_MESSAGE = _OTHERS | _NEEDS


def test_every_field_of_the_message_is_an_option_everywhere() -> None:
    assert set(TaskOptions.__annotations__) == IN_THE_MESSAGE
    assert {one.name for one in fields(TaskSpec)} - {"queue", "payload"} == IN_THE_MESSAGE
    assert set(FLAGS) == IN_THE_MESSAGE
    assert set(ALL) == IN_THE_MESSAGE


def test_options_and_fields_have_the_same_types() -> None:
    options = typing.get_type_hints(TaskOptions)
    known = typing.get_type_hints(TaskSpec)
    for name in ("labels", "resources", "limits"):
        assert options.pop(name) == known[name] | None
    for name in [*options]:
        if name.endswith("_ms") and name != "not_before_unix_ms":
            assert options.pop(name) == known[name] | timedelta
    assert options.pop("retry_jitter_permille") == int | float
    assert options.pop("on_exhausted") == int | typing.Literal["dead", "pause", "ask"]
    assert options == {name: known[name] for name in options}


@pytest.mark.parametrize("kind", [Tasks, BlockingTasks])
def test_the_signature_of_submit_shows_every_option(kind: type[Tasks]) -> None:
    shown = inspect.signature(kind.submit).parameters
    others = ["refuse_infeasible", "timeout_ms"]
    assert [*shown] == ["self", "queue", "payload", *TaskOptions.__annotations__, *others]
    assert (shown["priority"].annotation, shown["priority"].default) == ("int", 0)
    assert (shown["labels"].annotation, shown["labels"].default) == (
        "Mapping[str, str] | None",
        None,
    )


def test_every_option_reaches_the_state_machine_and_comes_back() -> None:
    spec = TaskSpec("q", b"p", **ALL)
    assert all(getattr(spec, name) == value for name, value in ALL.items())
    message = spec_message(spec)
    raw = pb.SubmitRequest(tasks=[message]).SerializeToString()
    command, _ = decode_request(CommandKind.SUBMIT_TASKS, raw)
    assert isinstance(command, SubmitTasks)
    (kept,) = command.tasks
    others = {name: value for name, value in ALL.items() if name not in _NEEDS}
    demands = Demands(
        (Term("gpu", Op.EQUAL, ("a100",)), Term("zone", Op.IN, ("us", "asia"))),
        (("gpu", 1),),
        (("openai", 2),),
    )
    needs = Needs(demands, "ada", 3, "acme", 2, "ada", 16)
    assert kept == core.TaskSpec("q", b"p", **others, needs=needs)
    shown = task_wire._spec(kept, b"p")
    assert shown == message
    assert spec_from(shown) == spec
    assert task_wire._spec(kept, b"").payload == b""


def test_no_labels_can_also_be_said() -> None:
    assert TaskSpec.of("q", b"", {"labels": None, "priority": 1}) == TaskSpec("q", priority=1)
    with pytest.raises(TypeError, match="prioritiy"):
        TaskSpec.of("q", b"", {"prioritiy": 1})  # type: ignore[typeddict-unknown-key]


def test_a_concurrency_key_alone_means_one_at_a_time() -> None:
    message = spec_message(TaskSpec("q", concurrency_key="ada"))
    assert message.needs.concurrency_limit == 1
    assert not spec_message(TaskSpec("q", type="t")).HasField("needs")


def test_one_condition_is_not_taken_for_many() -> None:
    with pytest.raises(TypeError, match="list of conditions"):
        spec_message(TaskSpec("q", requires="gpu=a100"))


def test_a_number_that_does_not_fit_is_named() -> None:
    with pytest.raises(ValueError, match="max_attempts cannot be -1"):
        spec_message(TaskSpec("q", max_attempts=-1))
    with pytest.raises(TypeError, match="priority cannot be 'high'"):
        spec_message(TaskSpec("q", priority="high"))  # type: ignore[arg-type]


def test_the_command_line_passes_every_option_on(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    cli = Cli(monkeypatch, capsys)
    cli.client.replies["tasks.submit"] = SubmittedTask("t1", 9, False)
    arguments: list[str] = []
    for name, value in ALL.items():
        option = f"--{name.replace('_', '-')}"
        text = WORDS.get(name, str(value))
        arguments += WRITTEN.get(name) or [option, text]
    cli("task", "submit", "-q", "q", *arguments)
    passed = {**ALL, "requires": [*ALL["requires"]], "refuse_infeasible": False}
    writes = [call for call in cli.client.calls if call[0] != "queues.task_types"]
    assert writes == [("tasks.submit", ("q", b""), passed)]
