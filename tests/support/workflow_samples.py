"""A request of every command about workflows with every field set, and what it decodes to."""

from __future__ import annotations

from google.protobuf.message import Message

from coord.core.batch import Command
from coord.core.tasks.commands.reports import CompleteItem, CompleteTasks
from coord.core.tasks.flows import Commit, CommittedItem, CommittedSignal
from coord.core.tasks.spec import TaskSpec
from coord.core.workflows.definitions.model import (
    Approval,
    Argument,
    ArgumentKind,
    Child,
    Cleanup,
    Combine,
    Condition,
    Definition,
    Edge,
    Guards,
    Keys,
    ListKind,
    Loop,
    MapList,
    MapOver,
    Node,
    Wait,
)
from coord.core.workflows.operations.approvals import Decide
from coord.core.workflows.operations.control import ControlNode, ControlWorkflow, SignalWorkflow
from coord.core.workflows.operations.definitions import DeleteDefinition, PutDefinition
from coord.core.workflows.operations.fork import ForkWorkflow
from coord.core.workflows.operations.redrive import RedriveWorkflow
from coord.core.workflows.operations.start import StartWorkflow
from coord.core.workflows.operations.supply import SupplyValues
from coord.core.workflows.operations.upgrade import UpgradeWorkflow
from coord.node.codec.kinds import CommandKind as K
from coord.node.codec.workflows.definitions import canonical
from coord.pb import common_pb2, task_pb2, task_spec_pb2
from coord.pb import workflow_pb2 as pb

HEADER = common_pb2.RequestHeader(session_id=5, sequence=9, acked_below=8)
_FACT = pb.Condition.Fact(
    node="a", name="n", comparison=pb.COMPARISON_LESS, value=pb.FactValue(number=-3)
)
_FACT_VALUE = Condition(Combine.FACT, (), "a", "n", 2, -3)
_TEXT = pb.Condition.Fact(node="a", name="t", value=pb.FactValue(text="x"))
_FLAG = pb.Condition.Fact(node="a", name="ok", value=pb.FactValue(flag=True))
_WHEN = pb.Condition(
    all=pb.Condition.Combined(
        of=[
            pb.Condition(fact=_FACT),
            pb.Condition(
                any=pb.Condition.Combined(of=[pb.Condition(fact=_TEXT), pb.Condition(fact=_FLAG)])
            ),
            pb.Condition(**{"not": pb.Condition(fact=_FACT)}),
        ]
    )
)
_WHEN_VALUE = Condition(
    Combine.ALL,
    (
        _FACT_VALUE,
        Condition(
            Combine.ANY,
            (
                Condition(Combine.FACT, (), "a", "t", 0, "x"),
                Condition(Combine.FACT, (), "a", "ok", 0, True),
            ),
        ),
        Condition(Combine.NOT, (_FACT_VALUE,)),
    ),
)
_TASK = pb.TaskNode(task=task_spec_pb2.TaskSpec(queue="q", type="t"))
_TASK_VALUE = TaskSpec("q", b"", type="t")
_DIGEST = "0f" * 32

DEFINITION = pb.WorkflowDefinition(
    name="w",
    deadline_ms=5,
    guards=pb.Guards(max_tasks=6, max_depth=7, max_repeats=8),
    nodes=[
        pb.NodeSpec(name="a", task=_TASK, args=b"x"),
        pb.NodeSpec(
            name="b",
            task=_TASK,
            after=[pb.Edge(node="a", on=pb.EDGE_KIND_DONE)],
            join=1,
            when=_WHEN,
            map=pb.MapSpec(over="a", window=2, tolerate_permille=3, batch=4),
            compensate=_TASK,
            input=[
                pb.Argument(name="p", item=True),
                pb.Argument(name="q", node="a", in_list=True),
                pb.Argument(name="q", value=b"5", in_list=True),
                pb.Argument(input="field"),
                pb.Argument(fact_of="a", field="n"),
            ],
        ),
        pb.NodeSpec(
            name="c",
            approve=pb.ApprovalNode(
                roles=["boss"],
                quorum=2,
                timeout_ms=3,
                on_timeout=pb.ON_TIMEOUT_REJECT,
                answer_schema=b"{}",
                starter_may_decide=True,
                question="Well?",
            ),
        ),
        pb.NodeSpec(
            name="d",
            wait=pb.WaitNode(
                signals=["s", "t"], all=True, timeout_ms=4, on_timeout=pb.ON_TIMEOUT_GO_ON
            ),
        ),
        pb.NodeSpec(name="e", workflow=pb.ChildNode(digest=_DIGEST, abandon=True, limits={"x": 2})),
        pb.NodeSpec(
            name="f",
            task=_TASK,
            loop=pb.LoopSpec(until=pb.Condition(fact=_FACT), max_iterations=9),
        ),
    ],
    output="f",
    input_schema=b"{}",
)
_DEFINITION_VALUE = Definition(
    "w",
    (
        Node("a", _TASK_VALUE, args=b"x"),
        Node(
            "b",
            _TASK_VALUE,
            (Edge("a", 2),),
            1,
            _WHEN_VALUE,
            map=MapOver("a", 2, 3, 4),
            compensate=_TASK_VALUE,
            input=(
                Argument(ArgumentKind.ITEM, "p"),
                Argument(ArgumentKind.NODE, "q", "a", in_list=True),
                Argument(ArgumentKind.VALUE, "q", value=b"5", in_list=True),
                Argument(ArgumentKind.INPUT, of="field"),
                Argument(ArgumentKind.FACT, of="a", field="n"),
            ),
        ),
        Node("c", Approval(("boss",), 2, 3, 2, b"{}", True, "Well?")),
        Node("d", Wait(("s", "t"), True, 4, 3)),
        Node("e", Child(_DIGEST, True, (("x", 2),))),
        Node("f", _TASK_VALUE, loop=Loop(_FACT_VALUE, 9)),
    ),
    5,
    Guards(6, 7, 8),
    "f",
    b"{}",
)
_FACTS = {
    "n": pb.FactValue(number=3),
    "ok": pb.FactValue(flag=True),
    "t": pb.FactValue(text="x"),
}
_FACTS_VALUE = (("n", 3), ("ok", True), ("t", "x"))

WORKFLOW_SAMPLES: dict[K, tuple[Message, Command]] = {
    K.PUT_DEFINITION: (
        pb.PutDefinitionRequest(header=HEADER, definition=DEFINITION),
        PutDefinition(_DEFINITION_VALUE, *canonical(DEFINITION)),
    ),
    K.DELETE_DEFINITION: (
        pb.DeleteDefinitionRequest(header=HEADER, digest=_DIGEST),
        DeleteDefinition(_DIGEST),
    ),
    K.START_WORKFLOW: (
        pb.StartWorkflowRequest(
            header=HEADER,
            id="w1",
            definition="w",
            input=b"i",
            attributes=_FACTS,
            retention_ms=7,
        ),
        StartWorkflow("w1", "w", b"i", _FACTS_VALUE, 7),
    ),
    K.SIGNAL_WORKFLOW: (
        pb.SignalWorkflowRequest(
            header=HEADER, id="w1", signal=pb.WorkflowSignal(name="s", value=b"v", id="i")
        ),
        SignalWorkflow("w1", "s", b"v", "i"),
    ),
    K.DECIDE: (
        pb.DecideRequest(header=HEADER, id="w1", node="c", approve=True, answer=b"a", by="ann"),
        Decide("w1", "c", True, b"a", "ann"),
    ),
    K.CONTROL_WORKFLOW: (
        pb.ControlWorkflowRequest(
            header=HEADER,
            id="w1",
            control=pb.WORKFLOW_CONTROL_CANCEL,
            reason="r",
            grace_ms=5,
        ),
        ControlWorkflow("w1", 3, "r", 5),
    ),
    K.CONTROL_NODE: (
        pb.ControlNodeRequest(
            header=HEADER,
            id="w1",
            node="a",
            control=pb.NODE_CONTROL_COMPLETE,
            result=b"r",
            facts=_FACTS,
            reason="why",
        ),
        ControlNode("w1", "a", 3, b"r", _FACTS_VALUE, "why"),
    ),
    K.UPGRADE_WORKFLOW: (
        pb.UpgradeWorkflowRequest(header=HEADER, id="w1", definition="w"),
        UpgradeWorkflow("w1", "w"),
    ),
    K.REDRIVE_WORKFLOW: (
        pb.RedriveWorkflowRequest(header=HEADER, id="w1", reason="why"),
        RedriveWorkflow("w1", "why"),
    ),
    K.FORK_WORKFLOW: (
        pb.ForkWorkflowRequest(
            header=HEADER, id="w1", node="a", new_id="w2", input=b"i", definition="w", values=[b"v"]
        ),
        ForkWorkflow("w1", "a", "w2", b"i", "w", values=(b"v",)),
    ),
    K.SUPPLY_VALUES: (
        pb.SupplyValuesRequest(
            workflow=7, kind=2, node=3, at=4, values=[b"v"], task=5, is_lost=True
        ),
        SupplyValues(7, 2, 3, 4, (b"v",), 5, True),
    ),
}

LATER_FIELDS_6: list[tuple[K, Message, Command]] = [
    (
        K.COMPLETE_TASKS,
        task_pb2.CompleteRequest(
            header=HEADER,
            items=[
                task_pb2.CompleteItem(
                    task_id="t1",
                    fencing_token=2,
                    commit=pb.Commit(
                        facts=_FACTS,
                        items=[pb.MapItem(payload=b"p", fairness_key="k", limits={"b": 2, "a": 1})],
                        children=[pb.NodeSpec(name="x", task=_TASK)],
                        signals=[pb.WorkflowSignal(name="s", value=b"v", id="i")],
                        releases=[pb.HeldLock(name="l", fencing_token=4)],
                    ),
                )
            ],
        ),
        CompleteTasks(
            [
                CompleteItem(
                    "t1",
                    2,
                    b"",
                    commit=Commit(
                        _FACTS_VALUE,
                        (CommittedItem(b"p", "k", (("a", 1), ("b", 2))),),
                        (Node("x", _TASK_VALUE),),
                        (CommittedSignal("s", b"v", "i"),),
                        (("l", 4),),
                    ),
                )
            ]
        ),
    ),
]
"""Requests with the fields that came with feature level 6."""

LATER_FIELDS_7: list[tuple[K, Message, Command]] = [
    (
        K.CONTROL_NODE,
        pb.ControlNodeRequest(
            header=HEADER,
            id="w1",
            node="a",
            control=pb.NODE_CONTROL_COMPLETE,
            items=[pb.MapItem(payload=b"p", fairness_key="k", limits={"b": 2, "a": 1})],
        ),
        ControlNode("w1", "a", 3, items=(CommittedItem(b"p", "k", (("a", 1), ("b", 2))),)),
    ),
]
"""Requests with the fields that came with feature level 7."""

_WITH_CLEANUP = pb.WorkflowDefinition(
    name="w",
    nodes=[pb.NodeSpec(name="b", task=_TASK, map=pb.MapSpec(over="a", finish_all=True))],
    on_failure=_TASK,
    on_exit=_TASK,
    keep_children=True,
)
_WITH_CLEANUP_VALUE = Definition(
    "w",
    (Node("b", _TASK_VALUE, map=MapOver("a", finish_all=True)),),
    cleanup=Cleanup(_TASK_VALUE, _TASK_VALUE, keep_children=True),
)
CLEANUP_SAMPLE: tuple[K, Message, Command] = (
    K.PUT_DEFINITION,
    pb.PutDefinitionRequest(header=HEADER, definition=_WITH_CLEANUP),
    PutDefinition(_WITH_CLEANUP_VALUE, *canonical(_WITH_CLEANUP)),
)

DECISION_SAMPLE: tuple[K, Message, Command] = (
    K.DECIDE,
    pb.DecideRequest(header=HEADER, id="w1", node="c", request_id=7),
    Decide("w1", "c", False, request_id=7),
)
_KEY = pb.Argument(name="concurrency_key", input="a.b")
_KEY_VALUE = Argument(ArgumentKind.INPUT, "concurrency_key", "a.b")
_WITH_KEYS = pb.WorkflowDefinition(
    name="w",
    nodes=[pb.NodeSpec(name="a", task=_TASK, computed=[_KEY])],
    keys=pb.WorkflowKeys(
        computed=[_KEY], concurrency_limit=2, concurrency_strategy="CONCURRENCY_STRATEGY_ORDERED"
    ),
)
_WITH_KEYS_VALUE = Definition(
    "w", (Node("a", _TASK_VALUE, computed=(_KEY_VALUE,)),), keys=Keys((_KEY_VALUE,), 2, 4)
)
KEYS_SAMPLE: tuple[K, Message, Command] = (
    K.PUT_DEFINITION,
    pb.PutDefinitionRequest(header=HEADER, definition=_WITH_KEYS),
    PutDefinition(_WITH_KEYS_VALUE, *canonical(_WITH_KEYS)),
)

_WITH_LISTS = pb.WorkflowDefinition(
    name="w",
    nodes=[
        pb.NodeSpec(
            name="b",
            task=_TASK,
            map=pb.MapSpec(
                lists=[
                    pb.MapList(items_of="a"),
                    pb.MapList(node="a", field="f"),
                    pb.MapList(input="i"),
                    pb.MapList(value=b"[1]"),
                    pb.MapList(flatten="a"),
                ]
            ),
            input=[pb.Argument(item=True, list_index=2)],
            when=pb.Condition(
                fact=pb.Condition.Fact(node="a", name="score", value=pb.FactValue(real=0.5))
            ),
        )
    ],
)
_LISTS = (
    MapList(ListKind.ITEMS, "a"),
    MapList(ListKind.RESULT, "a", "f"),
    MapList(ListKind.INPUT, field="i"),
    MapList(ListKind.VALUE, value=b"[1]"),
    MapList(ListKind.FLATTENED, "a"),
)
_SCORE = Condition(Combine.FACT, (), "a", "score", 0, 0.5)
_THIRD_ITEM = Argument(ArgumentKind.ITEM, "", "2")
_WITH_LISTS_VALUE = Definition(
    "w", (Node("b", _TASK_VALUE, when=_SCORE, map=MapOver("", lists=_LISTS), input=(_THIRD_ITEM,)),)
)
_REAL_COMMIT = pb.Commit(facts={"score": pb.FactValue(real=0.5)}, items_in_result=True)
MAP_SAMPLES: list[tuple[K, Message, Command]] = [
    (
        K.PUT_DEFINITION,
        pb.PutDefinitionRequest(header=HEADER, definition=_WITH_LISTS, is_spared=True),
        PutDefinition(_WITH_LISTS_VALUE, *canonical(_WITH_LISTS), is_spared=True),
    ),
    (
        K.COMPLETE_TASKS,
        task_pb2.CompleteRequest(
            header=HEADER,
            items=[task_pb2.CompleteItem(task_id="t1", fencing_token=2, commit=_REAL_COMMIT)],
        ),
        CompleteTasks(
            [CompleteItem("t1", 2, b"", commit=Commit((("score", 0.5),), items_in_result=True))]
        ),
    ),
]
