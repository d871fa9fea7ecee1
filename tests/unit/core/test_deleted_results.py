"""Results are deleted with their queue while a workflow needs them. Each test also runs on a node
that was restored after the deletion."""

import pytest

from coord.core.cluster.commands import RaiseLevel
from coord.core.erasure.commands import Erase
from coord.core.tasks.commands.reports import CompleteItem, CompleteTasks
from coord.core.tasks.flows import Commit
from coord.core.tasks.records import serial_of
from coord.core.workflows.data.lost_results import is_task_deleted
from coord.core.workflows.definitions.model import (
    Argument,
    ArgumentKind,
    Child,
    ListKind,
    MapList,
    MapOver,
)
from coord.core.workflows.operations.control import (
    ControlNode,
    ControlWorkflow,
    NodeControl,
    WorkflowControl,
)
from coord.core.workflows.operations.fork import ForkWorkflow
from coord.core.workflows.operations.redrive import RedriveWorkflow
from coord.core.workflows.state.records import WorkflowState
from coord.core.workflows.state.tables import flow_tables
from coord.node.codec.workflows.inputs import lost_input_error
from tests.support.core_workflows import digest_of, node_of
from tests.support.workflow_replicas import Nodes


def test_a_map_over_deleted_results_fails():
    nodes = Nodes()
    nodes.start("plan", "a/<plan/map=plan/queue=m", "gate/<a", "b/<gate+a/map=a.")
    nodes.complete("q", items=2)
    nodes.complete("m")
    nodes.delete("m")

    nodes.add_restored_node()
    nodes.complete("q")
    assert nodes.workflow.state is WorkflowState.FAILED


def test_a_task_that_the_deletion_has_cancelled_is_not_taken_for_a_deleted_result():
    nodes = Nodes()
    tolerant = ["a/<plan/map=plan:10:1000/queue=a", "b/<a/map=a.:1:1000/queue=b"]
    nodes.start("plan", *tolerant, "c/<b/map=b./queue=c")
    nodes.complete("q", items=3)
    first, *others = nodes.claim("a")
    nodes.fail([first])
    nodes.run(CompleteTasks([CompleteItem(*task, b"1") for task in others]))
    nodes.delete("b")  # this cancels the task of the second item

    nodes.add_restored_node()
    nodes.complete("b")
    nodes.complete("c")
    assert nodes.workflow.state is WorkflowState.COMPLETED


@pytest.mark.parametrize(("completed", "ending"), [(0, "COMPLETED"), (1, "FAILED")])
@pytest.mark.parametrize("reader", ["map=a.", "map=a*"], ids=["results", "flattened"])
def test_a_map_after_a_failed_one_fails_only_if_a_result_was_deleted(completed, ending, reader):
    nodes = Nodes()
    nodes.start("plan", "a/<plan/map=plan/queue=a", f"b/<a*/{reader}/queue=b")
    nodes.complete("q", items=2)
    for task in nodes.claim("a")[:completed]:
        nodes.run(CompleteTasks([CompleteItem(*task, b"[1]")]))
    nodes.delete("a")

    nodes.add_restored_node()
    nodes.finish_chores()
    assert nodes.workflow.state.name == ending


@pytest.mark.parametrize("deleted", ["b", "other"])
def test_items_without_tasks_neither_hide_deleted_results_nor_count_as_such(deleted):
    nodes = Nodes()
    maps = ["a/<plan/map=plan:10:1000/queue=a", "b/<a/map=a./queue=b"]
    nodes.start("plan", "other/queue=other", *maps, "gate/<b", "c/<gate+b/map=b./queue=c")
    nodes.complete("other")
    nodes.complete("q", items=5)
    first, *middle, last = nodes.claim("a")
    nodes.fail([first, last])
    nodes.run(CompleteTasks([CompleteItem(*task, b"1") for task in middle]))
    nodes.complete("b")
    nodes.delete(deleted)

    nodes.add_restored_node()
    nodes.complete("q")
    outcome = nodes.workflow.state.name, len(nodes.claim("c"))
    assert outcome == (("FAILED", 0) if deleted == "b" else ("RUNNING", 3))


@pytest.mark.parametrize(("level", "ending"), [(9, "COMPLETED"), (10, "FAILED"), (11, "FAILED")])
@pytest.mark.parametrize("reader", ["map=a.:1", "map=a*:1"], ids=["results", "flattened"])
def test_a_map_over_deleted_results_of_added_nodes_fails(level, ending, reader):
    nodes = Nodes(level)
    nodes.start("plan", "a/<plan/map=plan/queue=a", "gate/<a", f"b/<gate+a/{reader}/queue=b")
    nodes.complete("q", items=2)
    nodes.add("a", "added/queue=added")
    nodes.complete("added")
    nodes.delete("added")

    nodes.add_restored_node()
    nodes.complete("q")
    assert nodes.workflow.state.name == ending


@pytest.mark.parametrize(("deleted", "is_missed"), [("last", True), ("first", False)])
def test_the_output_misses_deleted_results_of_added_nodes_also_in_a_fork(deleted, is_missed):
    nodes = Nodes()
    nodes.start("plan", "a/<plan/map=plan/queue=a", "other/queue=other", output="a")
    nodes.complete("q", items=2)
    nodes.add("a", "first/queue=first")
    nodes.add("first", "last/queue=last")
    nodes.complete("last")
    nodes.complete("other")
    nodes.delete(deleted)

    nodes.add_restored_node()
    nodes.run(ForkWorkflow("w", "other", "fork"))
    nodes.complete("other")
    for name in ("w", "fork"):
        shown = nodes.shown(name)
        assert shown.state is WorkflowState.COMPLETED
        assert ("deleted with its queue" in shown.no_result) == is_missed


def test_a_fork_does_not_skip_the_deleted_results_of_a_failed_map():
    nodes = Nodes()
    nodes.start("plan", "a/<plan/map=plan/queue=a", "gate/<a*", "b/<a*+gate/map=a./queue=b")
    nodes.complete("q", items=3)
    *others, last = nodes.claim("a")
    nodes.run(CompleteTasks([CompleteItem(*task, b"1") for task in others]))
    nodes.fail([last])
    nodes.delete("a")
    nodes.complete("q")

    nodes.add_restored_node()
    nodes.run(ForkWorkflow("w", "b", "fork"))
    assert "the results of a, but at least one was deleted" in nodes.shown("fork").error


@pytest.mark.slow
@pytest.mark.parametrize(
    ("level", "deleted", "ending"),
    [(9, "k", "RUNNING"), (10, "k", "FAILED"), (10, "other", "RUNNING"), (11, "k", "FAILED")],
)
@pytest.mark.parametrize("children", ["", "/map=plan"], ids=["one child", "a map of them"])
@pytest.mark.parametrize("output", ["", "/map=p"], ids=["one result", "a list"])
def test_a_map_misses_the_deleted_output_of_a_child(level, deleted, ending, children, output):
    nodes = Nodes(level)
    nodes.define("kid", "p/queue=p", f"k/<p{output}/queue=k", "slow/<k/queue=slow", output="k")
    reader = ["b/<c/map=c./queue=b", "gate/queue=gate", "other/queue=other"]
    nodes.start("plan", f"c/<plan{children}/child=kid", *reader)
    nodes.complete("other")
    nodes.complete("q", items=2)
    nodes.complete("p", items=2)
    nodes.run(CompleteTasks([CompleteItem(*task, b"[1]") for task in nodes.claim("k")]))
    nodes.delete(deleted)

    nodes.add_restored_node()
    nodes.complete("slow")
    assert nodes.shown("w").state.name == ending


@pytest.mark.parametrize(("failures", "ending"), [(1, "COMPLETED"), (0, "FAILED")])
def test_a_zipped_map_does_not_miss_an_item_that_it_skips_anyway(failures, ending):
    nodes = Nodes()
    maps = ["a/<plan/map=plan:10:1000/queue=a", "b/<plan/map=plan/queue=b"]
    nodes.start("plan", *maps, "c/<a+b/map=a.+b.:1/queue=c")
    nodes.complete("q", items=2)
    tasks = nodes.claim("a")
    nodes.run(CompleteTasks([CompleteItem(*task, b"1") for task in tasks[: 2 - failures]]))
    if failures:
        nodes.fail(tasks[1:])
    nodes.complete("b")
    (first,) = nodes.claim("c")
    nodes.delete("b")

    nodes.add_restored_node()
    nodes.run(CompleteTasks([CompleteItem(*first, b"1")]))
    assert nodes.workflow.state.name == ending


def test_a_zipped_map_opens_although_an_item_that_it_skips_was_deleted():
    nodes = Nodes()
    maps = ["a/<plan/map=plan:10:1000/queue=a", "b/<plan/map=plan/queue=b"]
    nodes.start("plan", *maps, "c/<a+b/map=a.+b./queue=c")
    nodes.complete("q", items=2)
    first, second = nodes.claim("b")
    adds = Commit(children=(node_of("x/queue=x"),))
    nodes.run(CompleteTasks([CompleteItem(*first, b"1"), CompleteItem(*second, b"1", None, adds)]))
    nodes.complete("x")
    nodes.delete("x")

    nodes.add_restored_node()
    first, second = nodes.claim("a")
    nodes.run(CompleteTasks([CompleteItem(*first, b"1")]))
    nodes.fail([second])
    nodes.complete("c")
    assert nodes.workflow.state is WorkflowState.COMPLETED


@pytest.mark.parametrize("is_redriven", [False, True])
def test_level_10_does_not_miss_a_result_that_a_later_round_replaces(is_redriven):
    nodes = Nodes(10)
    nodes.start("plan", "a/<plan/map=plan/queue=a", "b/<a/map=a./queue=b", "other/queue=other")
    (other,) = nodes.claim("other")
    nodes.complete("q", items=1)
    nodes.add("a", "x/queue=x/loop=x.n>3:3")
    nodes.add("x", "y/queue=y")
    (task,) = nodes.claim("y")
    nodes.run(ControlWorkflow("w", WorkflowControl.PAUSE))
    nodes.run(CompleteTasks([CompleteItem(*task, b"1")]))
    if is_redriven:
        nodes.fail([other])
    nodes.delete("y")

    nodes.add_restored_node()
    if is_redriven:
        nodes.run(RedriveWorkflow("w"))
        (other,) = nodes.claim("other")
    else:
        nodes.run(ControlWorkflow("w", WorkflowControl.RESUME))
    nodes.run(CompleteTasks([CompleteItem(*other, b"1")]))
    (task,) = nodes.claim("x")
    nodes.run(CompleteTasks([CompleteItem(*task, b"42", None, Commit((("n", 5),)))]))
    nodes.complete("b")
    assert nodes.workflow.state is WorkflowState.COMPLETED


@pytest.mark.parametrize("adds", [False, True])
def test_a_loop_fails_without_the_result_of_its_last_round(adds):
    nodes = Nodes()
    nodes.start("x/queue=x/loop=x.n>3:3")
    if adds:
        nodes.add("x", "y/queue=y")
    (task,) = nodes.claim(queue := "y" if adds else "x")
    nodes.run(ControlWorkflow("w", WorkflowControl.PAUSE))
    nodes.run(CompleteTasks([CompleteItem(*task, b"1")]))
    nodes.delete(queue)

    nodes.add_restored_node()
    nodes.run(ControlWorkflow("w", WorkflowControl.RESUME))
    assert "result of node x, which was deleted" in nodes.shown("w").error


@pytest.mark.parametrize("is_replaced", [False, True])
def test_a_result_that_is_deleted_while_its_added_node_is_open(is_replaced):
    nodes = Nodes()
    nodes.start("plan", "a/<plan/map=plan/queue=a", output="a")
    nodes.complete("q", items=1)
    nodes.add("a", "x/queue=x")
    nodes.add("x", "y/queue=y", "z/queue=y")
    nodes.delete("x")

    nodes.add_restored_node()
    if is_replaced:
        nodes.run(ControlNode("w", "a/0/x", NodeControl.COMPLETE, result=b"42"))
    else:
        nodes.complete("y")
    shown = nodes.shown("w")
    assert (shown.state, bool(shown.no_result)) == (WorkflowState.COMPLETED, not is_replaced)


@pytest.mark.parametrize(
    ("level", "result", "is_missed"),
    [(9, b"null", False), (10, b"null", False), (10, b"1", True), (11, b"null", True)],
)
def test_the_output_misses_a_child_s_output(level, result, is_missed):
    nodes = Nodes(level)
    nodes.define("kid", "k/queue=k", "slow/<k/queue=slow", output="k")
    nodes.start("c/child=kid", output="c")
    nodes.run(CompleteTasks([CompleteItem(*task, result) for task in nodes.claim("k")]))
    nodes.delete("k")
    if level < 10:
        nodes.run(RaiseLevel(10))

    nodes.add_restored_node()
    nodes.complete("slow")
    assert ("deleted with its queue" in nodes.shown("w").no_result) == is_missed


@pytest.mark.slow
@pytest.mark.parametrize(("adds", "deleted"), [(False, "k"), (True, "k"), (True, "x")])
@pytest.mark.parametrize("results", [(b"null", b""), (b"1", b"null"), (b"null", b"1")])
def test_level_10_does_not_miss_lists_of_empty_results(results, adds, deleted):
    nodes = Nodes(10)
    nodes.define("kid", "p/queue=p", "k/<p/map=p/queue=k", "slow/<k/queue=slow", output="k")
    nodes.start("plan", "c/<plan/map=plan/child=kid", output="c")
    nodes.complete("q", items=1)
    nodes.complete("p", items=2)
    if adds:
        nodes.add("k", "x/queue=x", result=b"null")
    tasks = zip(nodes.claim("x" if adds else "k"), results, strict=True)
    nodes.run(CompleteTasks([CompleteItem(*task, result) for task, result in tasks]))
    nodes.delete(deleted)

    nodes.add_restored_node()
    nodes.complete("slow")
    assert ("deleted with its queue" in nodes.shown("w").no_result) == (b"1" in results)


@pytest.mark.parametrize(
    ("own", "added", "is_open"),
    [(b"null", b"null", True), (b"null", b"1", True), (b"1", b"null", False)],
)
def test_level_10_judges_a_deleted_adder_by_the_result_of_its_added_node(own, added, is_open):
    nodes = Nodes(10)
    nodes.define("kid", "p/queue=p", "k/<p/map=p/queue=k", "slow/<k/queue=slow", output="k")
    nodes.start("plan", "c/<plan/map=plan/child=kid", output="c")
    nodes.complete("q", items=1)
    nodes.complete("p", items=1)
    nodes.add("k", "x/queue=x", result=own)
    if is_open:
        nodes.delete("k")
    nodes.run(CompleteTasks([CompleteItem(*task, added) for task in nodes.claim("x")]))
    if not is_open:
        nodes.delete("k")

    nodes.add_restored_node()
    nodes.complete("slow")
    assert ("deleted with its queue" in nodes.shown("w").no_result) == (added == b"1")


def test_the_output_misses_the_deleted_output_of_an_added_child():
    nodes = Nodes()
    nodes.define("kid", "k/queue=k", "slow/<k/queue=slow", output="k")
    nodes.start("plan", "a/<plan/map=plan/queue=a", output="a")
    nodes.complete("q", items=2)
    nodes.add("a", "x/child=kid")
    nodes.complete("k")
    nodes.delete("k")

    nodes.add_restored_node()
    nodes.complete("slow")
    assert "deleted with its queue" in nodes.shown("w").no_result


@pytest.mark.parametrize("adds", [False, True])
def test_an_erased_result_does_not_withhold_the_others(adds):
    nodes = Nodes()
    nodes.start("plan", "a/<plan/map=plan/queue=a", output="a")
    nodes.complete("q", items=3)
    if adds:
        nodes.add("a", "x/queue=a")
    tasks = nodes.claim("a")
    nodes.run(CompleteTasks([CompleteItem(*task, b"1") for task in tasks]))
    middle = serial_of(tasks[1][0])
    nodes.run(Erase("remove", "tasks", (str(middle),)))

    nodes.add_restored_node()
    assert middle not in nodes.machines[-1].state.tasks
    assert not nodes.shown("w").no_result


def error_at_claim(nodes, queue):
    """Claim the one task of a queue, and return the error with which the leader would fail it."""
    ((task_id, _),) = nodes.claim(queue)
    state = nodes.machines[-1].state
    return lost_input_error(state, state.tasks[serial_of(task_id)])


def test_a_compensation_misses_the_deleted_result_of_an_added_node():
    nodes = Nodes()
    nodes.start("plan", "a/<plan/map=plan/queue=a/undo=u", "last/<a/args=1")
    nodes.complete("q", items=1)
    nodes.add("a", "x/queue=x")
    nodes.complete("x")
    nodes.delete("x")

    nodes.add_restored_node()
    nodes.fail(nodes.claim("q"))
    assert "result of node a, which was deleted" in error_at_claim(nodes, "u")


def test_a_compensated_child_misses_its_deleted_output():
    nodes = Nodes()
    nodes.define("kid", "k/queue=k/undo=u")
    nodes.start("c/child=kid", "last/<c")
    nodes.complete("k")
    nodes.fail(nodes.claim("q"))
    nodes.complete("u")
    assert not nodes.shown("w/c").no_result
    nodes.delete("k")

    nodes.add_restored_node()
    assert "deleted with its queue" in nodes.shown("w/c").no_result


@pytest.mark.parametrize("completed", [0, 1])
def test_a_task_after_a_failed_map_fails_only_if_a_result_was_deleted(completed):
    nodes = Nodes()
    nodes.start("plan", "a/<plan/map=plan/queue=a", "b/<a*/queue=b")
    nodes.complete("q", items=2)
    for task in nodes.claim("a")[:completed]:
        nodes.run(CompleteTasks([CompleteItem(*task, b"1")]))
    nodes.delete("a")

    nodes.add_restored_node()
    errors = [error_at_claim(nodes, "b")] if nodes.workflow.state.name == "RUNNING" else []
    assert any("was deleted" in one for one in [*errors, nodes.shown("w").error]) == bool(completed)


def test_an_added_task_misses_the_deleted_result_of_its_adder():
    nodes = Nodes()
    nodes.start("a/queue=a")
    nodes.add("a", "x/queue=x")
    nodes.delete("a")

    nodes.add_restored_node()
    assert "result of node a, which was deleted" in error_at_claim(nodes, "x")


@pytest.mark.parametrize(("deleted", "is_missed"), [("a", True), ("late", False)])
def test_a_partial_join_misses_only_the_results_that_it_would_get(deleted, is_missed):
    nodes = Nodes()
    nodes.start("a/queue=a", "late/queue=late", "b/<a+late/join=1/queue=b")
    nodes.complete("a")
    nodes.complete("late")
    nodes.delete(deleted)

    nodes.add_restored_node()
    assert bool(error_at_claim(nodes, "b")) == is_missed


def test_a_key_is_not_computed_from_a_deleted_result():
    nodes = Nodes()
    nodes.define("kid", "k/queue=k", "slow/<k/queue=slow", output="k")
    key = Argument(ArgumentKind.NODE, "concurrency_key", "c")
    nodes.start("c/child=kid", node_of("b/<c/args=1/queue=b")._replace(computed=(key,)))
    nodes.complete("k")
    nodes.delete("k")

    nodes.add_restored_node()
    nodes.complete("slow")
    assert "result of node c, which was deleted" in nodes.shown("w").error


@pytest.mark.parametrize("level", [9, 10])
@pytest.mark.parametrize("source", ["", "/map=plan"], ids=["task", "map"])
def test_a_claim_fails_below_level_11_too(level, source):
    nodes = Nodes(level)
    nodes.start("plan", f"a/<plan{source}/queue=a", "gate/<a/queue=gate", "b/<a+gate/queue=b")
    nodes.complete("q", items=2)
    nodes.complete("a")
    nodes.delete("a")
    nodes.complete("gate")
    assert "result of node a, which was deleted" in error_at_claim(nodes, "b")


def child_of_level_10(*kid, source="", result=b"[1]"):
    """Start a child at level 10 whose argument `lost` was deleted, and whose `kept` was not."""
    nodes = Nodes(10)
    nodes.define("leaf", "only")
    nodes.define("kid", "first/args=1/queue=first", *kid)
    given = [Argument(ArgumentKind.NODE, *one) for one in (("lost", "a"), ("kept", "gate"))]
    child = node_of("c/<a+gate/child=kid")._replace(input=tuple(given))
    nodes.start("plan", f"a/<plan{source}/queue=a", "gate/<a/queue=gate", child)
    nodes.complete("q", items=2)
    nodes.run(CompleteTasks([CompleteItem(*task, result) for task in nodes.claim("a")]))
    nodes.delete("a")
    nodes.run(CompleteTasks([CompleteItem(*task, b"[1]") for task in nodes.claim("gate")]))
    return nodes


def map_over_input(field):
    lists = (MapList(ListKind.INPUT, field=field),)
    return node_of("k/<first/queue=k")._replace(map=MapOver("", lists=lists))


@pytest.mark.parametrize(
    ("source", "result", "field", "error", "digest"),
    [
        ("", b"[1]", "lost", "input.lost,", "9024062a4ef699ed961b78374c03774e"),
        ("", b"[1]", "kept", "", "8e6da7d47deec83f15593826d4dc6a7b"),
        ("", b"null", "lost", "", "4ae34e691677b8eacd8b55291555971b"),
        ("/map=plan", b"[1]", "lost", "input.lost.0,", "52de268c83c931605f1e2c7ad0783af0"),
        ("/map=plan", b"[1]", "lost.1", "input.lost.1,", "5721f61e3f250f6595510966aff6559d"),
    ],
)
def test_level_10_reaches_the_state_of_its_release(source, result, field, error, digest):
    """The digests were computed by release 0.5.0."""
    nodes = child_of_level_10(map_over_input(field), source=source, result=result)
    nodes.add_restored_node()
    nodes.complete("first")
    shown = nodes.shown("w").error
    assert f"the map needs {error}" in shown if error else not shown
    assert nodes.machines[0].digest() == digest


@pytest.mark.parametrize("reader", ["task", "map", "child", "fork"])
def test_level_11_fails_the_readers_of_an_input_that_level_10_left_incomplete(reader):
    node = node_of("k/<first/queue=k")._replace(input=(Argument(ArgumentKind.INPUT, "", "lost"),))
    if reader == "child":
        node = node._replace(does=Child(digest_of("leaf")))
    nodes = child_of_level_10(map_over_input("lost") if reader == "map" else node)
    nodes.run(RaiseLevel(11))

    nodes.add_restored_node()
    nodes.complete("first")
    if reader == "fork":
        nodes.run(ForkWorkflow("w/c", "k", "fork"))
    error = nodes.shown("fork" if reader == "fork" else "w").error
    assert "input lacks a result of an ancestor" in error


def test_a_redrive_does_not_take_a_deleted_task_for_an_item_that_needed_none():
    nodes = Nodes()
    nodes.start("plan", "a/<plan/map=plan/queue=m", "b/<a/map=a./queue=m")
    nodes.complete("q", items=1)
    nodes.complete("m")
    nodes.fail(nodes.claim("m"))
    nodes.delete("m")

    nodes.add_restored_node()
    nodes.do(RedriveWorkflow("w"), nodes.first)
    nodes.finish_chores()
    assert nodes.workflow.state is WorkflowState.FAILED


def test_a_map_fails_if_the_first_item_of_its_source_was_deleted_while_it_ran():
    nodes = Nodes()
    nodes.start("plan", "a/<plan/map=plan:1:1000/queue=a", "b/<a/map=a./queue=b")
    nodes.complete("q", items=3)
    nodes.claim("a")
    nodes.delete("a")

    nodes.add_restored_node()
    for _ in range(2):
        nodes.complete("a")
    assert nodes.workflow.state is WorkflowState.FAILED


def test_a_deleted_map_does_not_count_as_undone_although_its_items_are_gone_too():
    nodes = Nodes()
    nodes.start("plan", "a/<plan/map=plan/queue=m", "b/<a/map=a./queue=m/undo=u", "last/<b")
    nodes.complete("q", items=2)
    nodes.complete("m")
    nodes.complete("m")
    nodes.delete("m")

    nodes.add_restored_node()
    nodes.fail(nodes.claim("q"))
    state = nodes.machines[-1].state
    assert "COMPENSATION_FAILED" in [one.state.name for one in flow_tables(state).nodes.values()]


def test_a_map_tells_its_deleted_task_from_items_that_never_had_one():
    nodes = Nodes()
    tolerant = ["a/<plan/map=plan:20:1000/queue=a", "b/<a/map=a.:1:1000/queue=b"]
    nodes.start("plan", *tolerant, "last/<b")
    nodes.complete("q", items=11)
    first, *others = nodes.claim("a")
    nodes.fail([first, *others[:8]])
    nodes.run(CompleteTasks([CompleteItem(*task, b"1") for task in others[8:]]))
    nodes.delete("b")  # this cancels the task of the tenth item

    nodes.add_restored_node()
    nodes.complete("b")
    for machine in nodes.machines:
        tables = flow_tables(machine.state)
        (workflow,) = tables.workflows.values()
        place = tables.graph(workflow).places["b"]
        assert [unit for unit in range(11) if is_task_deleted(tables, workflow, place, unit)] == [9]
