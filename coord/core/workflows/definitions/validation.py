"""Validation of definitions, and of the nodes, facts, items and signals that a task commits.

`coord.workflow` checks the same rules and more on the client, where it reports all mistakes with
their lines. Here the first mistake is enough to keep a definition from being stored."""

from __future__ import annotations

from collections.abc import Container
from typing import Final

from coord.core.base.bounds import (
    check_bytes,
    check_duration,
    check_range,
    check_utf8_size,
    invalid,
    too_large,
    validate_name,
)
from coord.core.base.limits import LIMITS
from coord.core.base.refusal import Rejected
from coord.core.base.values import inline_only, size_of
from coord.core.scheduling.needs import Needs, check_amounts, check_needs
from coord.core.tasks.computed import AFFINITY, CONCURRENCY, DELAY, FAIRNESS, LABEL, with_values
from coord.core.tasks.flows import Commit, CommittedItem
from coord.core.tasks.spec import TaskSpec, check_spec
from coord.core.workflows.definitions.graph import needed_of
from coord.core.workflows.definitions.model import (
    NODE_ARGUMENTS,
    SLEEP,
    UNDO,
    Approval,
    Argument,
    ArgumentKind,
    Child,
    Combine,
    Comparison,
    Condition,
    Definition,
    EdgeKind,
    FactValue,
    Keys,
    ListKind,
    Loop,
    MapList,
    MapOver,
    Node,
    OnTimeout,
    Wait,
    Work,
    facts_in,
    lists_of,
    options_of,
)

_MAX_WINDOW: Final = 10_000
_MAX_ITERATIONS: Final = 10_000
_MAX_ARGUMENTS: Final = 64
_MAX_LISTS: Final = 8
_MAX_COMPUTED: Final = 16
_OF_TASKS: Final = frozenset({CONCURRENCY, FAIRNESS, AFFINITY, DELAY})
_MAX_VALUE_BYTES: Final = 8 * LIMITS.max_name_bytes  # a key with JSON escapes
_SLASH: Final = "/"
_MAX_NUMBER: Final = (1 << 63) - 1
_EDGES: Final = frozenset(int(one) for one in EdgeKind)
_TIMEOUTS: Final = frozenset(int(one) for one in OnTimeout)
_COMPARISONS: Final = frozenset(int(one) for one in Comparison)
_OUTCOMES: Final = (
    frozenset({int(EdgeKind.SUCCESS), int(EdgeKind.DONE)}),
    frozenset({int(EdgeKind.FAILURE), int(EdgeKind.DONE)}),
    frozenset({int(EdgeKind.SKIPPED)}),
)
"""The edges that can hold together, since a node ends in one way."""

_NUMBER_BOUNDS: Final = (-_MAX_NUMBER - 1, _MAX_NUMBER)

_Known = dict[str, Node]
"""The nodes so far. Whoever names one of them waits for its end."""


def check_definition(one: Definition) -> Rejected | None:
    """Return the first mistake in a definition, or None."""
    if not one.nodes:
        return invalid("nodes", "a workflow needs at least one node")
    if len(one.nodes) > LIMITS.max_workflow_nodes:
        return too_large("nodes", len(one.nodes), LIMITS.max_workflow_nodes, "nodes")
    refused = (
        validate_name("name", one.name)
        or check_duration("deadline_ms", one.deadline_ms)
        or check_range("guards.max_tasks", one.guards.max_tasks, 0, LIMITS.max_tasks)
        or check_range("guards.max_depth", one.guards.max_depth, 0, 8)
        or check_range("guards.max_repeats", one.guards.max_repeats, 0, LIMITS.max_workflow_nodes)
        or (None if one.keys is None else _check_keys(one.keys))
        or _check_nodes("nodes", one.nodes)
        or (one.cleanup.on_failure and _check_task("on_failure", one.cleanup.on_failure))
        or (one.cleanup.on_exit and _check_task("on_exit", one.cleanup.on_exit))
        or None
    )
    if refused is None and one.output and one.output not in {node.name for node in one.nodes}:
        return invalid("output", f"output is {one.output!a}, and there is no such node")
    return refused


def _check_nodes(field: str, nodes: tuple[Node, ...]) -> Rejected | None:
    """Return the first mistake in a list of nodes. Each comes after those that it names."""
    known: _Known = {}
    edges = 0
    for position, node in enumerate(nodes):
        at = f"{field}[{position}]"
        if node.name in known:
            return invalid(f"{at}.name", f"{at}.name: two nodes have the name {node.name!a}")
        refused = _check_node(at, node, known)
        if refused is not None:
            return refused
        known[node.name] = node
        edges += len(node.after)
    if edges > LIMITS.max_workflow_edges:
        return too_large(field, edges, LIMITS.max_workflow_edges, "edges")
    return None


def _check_node(at: str, node: Node, known: _Known) -> Rejected | None:
    if _SLASH in node.name:
        return invalid(f"{at}.name", f"{at}.name: the name of a node has no slash")
    if node.computed:
        refused = _check_computed(f"{at}.computed", node, known)
        if refused is not None:
            return refused
        node = _with_examples(node)
    return (
        validate_name(f"{at}.name", node.name)
        or _check_edges(at, node, known)
        or _check_work(f"{at}.does", node.does)
        or (
            node.args is not None
            and check_bytes(f"{at}.args", inline_only(node.args), LIMITS.max_payload_bytes)
        )
        or (node.input and _check_arguments(f"{at}.input", node, known))
        or (node.when and _check_condition(f"{at}.when", node.when, node, known))
        or (node.map and _check_map(f"{at}.map", node.map, node, known))
        or (node.loop and _check_loop(f"{at}.loop", node.loop, node, known))
        or (node.compensate and _check_task(f"{at}.compensate", node.compensate))
        or None
    )


def _not_before(at: str, name: str, node: Node) -> Rejected:
    return invalid(at, f"{at}: {name!a} is no node that stands before {node.name!a}")


def _check_arguments(at: str, node: Node, known: _Known) -> Rejected | None:
    if len(node.input) > _MAX_ARGUMENTS:
        return too_large(at, len(node.input), _MAX_ARGUMENTS, "items")
    if node.args is not None:
        return invalid(at, f"{at}: args is the whole input already")
    for one in node.input:
        refused = validate_name(f"{at}.name", one.name, empty_allowed=True)
        if refused is not None:
            return refused
        if one.kind in NODE_ARGUMENTS and one.of not in known:
            return _not_before(at, one.of, node)
        if one.kind == ArgumentKind.FACT or one.field:
            refused = validate_name(f"{at}.field", one.field)
            if refused is not None:
                return refused
        if one.kind == ArgumentKind.ITEM and node.map is None:
            return invalid(at, f"{at}: only a map has an item")
        if (
            one.kind == ArgumentKind.ITEM
            and node.map
            and int(one.of or 0) >= len(lists_of(node.map))
        ):
            return invalid(at, f"{at}: the map has no list at index {one.of}")
    return check_bytes(
        at, b"".join([inline_only(one.value) for one in node.input]), LIMITS.max_payload_bytes
    )


def _check_edges(at: str, node: Node, known: _Known) -> Rejected | None:
    for name, on in node.after:
        if name not in known:
            return _not_before(f"{at}.after", name, node)
        if on not in _EDGES:
            return invalid(f"{at}.after", f"{at}.after: {on} is no kind of edge")
    if not 0 <= node.join <= len(node.after):
        why = f"{node.join} edges must hold, and there are {len(node.after)}"
        return invalid(f"{at}.join", f"{at}.join: {why}")
    if _most_held(node) < needed_of(node):
        why = f"{needed_of(node)} edges must hold, and so many never do together"
        return invalid(f"{at}.join", f"{at}.join: {why}")
    return None


def _most_held(node: Node) -> int:
    """Return how many edges of a node can hold at most."""
    if len({edge.node for edge in node.after}) == len(node.after):
        return len(node.after)
    kinds: dict[str, list[int]] = {}
    for name, on in node.after:
        kinds.setdefault(name, []).append(on)
    return sum(
        [
            max([sum([on in outcome for on in ons]) for outcome in _OUTCOMES])
            for ons in kinds.values()
        ]
    )


def _check_work(at: str, does: Work) -> Rejected | None:
    if isinstance(does, TaskSpec):
        return _check_task(at, does)
    if isinstance(does, Approval):
        return _check_approval(at, does)
    if isinstance(does, Wait):
        return _check_wait(at, does)
    is_digest = len(does.digest) == 64 and not set(does.digest) - set("0123456789abcdef")
    if not is_digest:
        why = f"{at}.digest must be the SHA-256 of a definition in hexadecimal"
        return invalid(f"{at}.digest", why)
    return check_amounts(f"{at}.limits", does.limits, LIMITS.max_limits_per_task)


def _check_task(at: str, spec: TaskSpec) -> Rejected | None:
    for name in ("payload", "idempotency_key"):
        if getattr(spec, name):
            why = f"{at}.{name}: a task of a workflow has none: its node says what it works on"
            return invalid(f"{at}.{name}", why)
    return check_spec(spec)


def _check_timeout(at: str, timeout_ms: int, on_timeout: int) -> Rejected | None:
    if on_timeout not in _TIMEOUTS:
        return invalid(f"{at}.on_timeout", f"{at}.on_timeout: {on_timeout} is not known")
    return check_duration(f"{at}.timeout_ms", timeout_ms)


def _check_approval(at: str, one: Approval) -> Rejected | None:
    if len(one.roles) > LIMITS.max_bindings_per_user:
        return too_large(f"{at}.roles", len(one.roles), LIMITS.max_bindings_per_user, "items")
    if one.on_timeout == OnTimeout.GO_ON:
        return invalid(
            f"{at}.on_timeout", f"{at}.on_timeout: only waits may go on without an answer"
        )
    for role in one.roles:
        refused = validate_name(f"{at}.roles", role)
        if refused is not None:
            return refused
    return (
        check_range(f"{at}.quorum", one.quorum, 0, LIMITS.max_decisions)
        or _check_timeout(at, one.timeout_ms, one.on_timeout)
        or check_bytes(f"{at}.answer_schema", one.answer_schema, LIMITS.max_error_bytes)
        or check_utf8_size(f"{at}.question", one.question, LIMITS.max_error_bytes)
    )


def _check_wait(at: str, one: Wait) -> Rejected | None:
    if not one.signals and not one.timeout_ms:
        return invalid(f"{at}.signals", f"{at}: a wait needs the name of a signal, or a time")
    if len(one.signals) > LIMITS.max_waited_signals or len(set(one.signals)) < len(one.signals):
        why = f"at most {LIMITS.max_waited_signals} signals, each once"
        return invalid(f"{at}.signals", f"{at}.signals: {why}")
    if one.on_timeout in {OnTimeout.APPROVE, OnTimeout.REJECT}:
        return invalid(f"{at}.on_timeout", f"{at}.on_timeout: only approvals have a default answer")
    for name in one.signals:
        refused = validate_name(f"{at}.signals", name)
        if refused is not None:
            return refused
    return _check_timeout(at, one.timeout_ms, one.on_timeout)


def _check_map(at: str, over: MapOver, node: Node, known: _Known) -> Rejected | None:
    if not isinstance(node.does, TaskSpec | Child):
        return invalid(at, f"{at}: only tasks and workflows are done once for each item")
    if over.batch > 1 and not isinstance(node.does, TaskSpec):
        return invalid(f"{at}.batch", f"{at}.batch: a workflow takes one item")
    if node.loop is not None or node.args is not None:
        return invalid(at, f"{at}: a map has neither a loop nor args: each task gets its item")
    if len(over.lists) > _MAX_LISTS:
        return too_large(f"{at}.lists", len(over.lists), _MAX_LISTS, "items")
    if over.over and over.lists:
        return invalid(f"{at}.lists", f"{at}: set either over or lists")
    for one in lists_of(over):
        refused = _check_list(f"{at}.lists" if over.lists else f"{at}.over", one, node, known)
        if refused is not None:
            return refused
    return (
        check_range(f"{at}.window", over.window, 0, _MAX_WINDOW)
        or check_range(f"{at}.tolerate_permille", over.tolerate_permille, 0, 1_000)
        or check_range(f"{at}.batch", over.batch, 0, LIMITS.max_batch_items)
    )


def _check_list(at: str, one: MapList, node: Node, known: _Known) -> Rejected | None:
    if one.field and one.kind not in {ListKind.RESULT, ListKind.INPUT}:
        return invalid(at, f"{at}: field can only be used with the result of a node")
    if one.kind not in {ListKind.VALUE, ListKind.INPUT} and one.of not in known:
        return _not_before(at, one.of, node)
    if one.kind == ListKind.FLATTENED and known[one.of].map is None:
        return invalid(at, f"{at}: only a map can be flattened, and {one.of!a} is not a map")
    does = known[one.of].does if one.kind == ListKind.ITEMS else None
    if isinstance(does, Approval) or (
        isinstance(does, Wait) and not (does.all and len(does.signals) > 1)
    ):
        return invalid(at, f"{at}: {one.of!a} has neither items nor a list of results")
    return validate_name(f"{at}.field", one.field, empty_allowed=True) or check_bytes(
        f"{at}.value", inline_only(one.value), LIMITS.max_payload_bytes
    )


def _check_loop(at: str, loop: Loop, node: Node, known: _Known) -> Rejected | None:
    if not isinstance(node.does, TaskSpec | Child):
        return invalid(at, f"{at}: only a task or a workflow can be repeated in a loop")
    return check_range(f"{at}.max_iterations", loop.max_iterations, 1, _MAX_ITERATIONS) or (
        _check_condition(f"{at}.until", loop.until, node, known, itself=True)
    )


def _check_condition(
    at: str, one: Condition, node: Node, known: _Known, *, itself: bool = False
) -> Rejected | None:
    """`itself`: the condition is asked after the node has run, so it may name the node's facts."""
    depth = _depth_of(one, LIMITS.max_condition_depth)
    if depth > LIMITS.max_condition_depth:
        return too_large(at, depth, LIMITS.max_condition_depth, "levels")
    facts = facts_in(one)
    if len(facts) > LIMITS.max_conditions:
        return too_large(at, len(facts), LIMITS.max_conditions, "comparisons")
    for fact in facts:
        is_own = itself and fact.node == node.name
        if not is_own and fact.node not in known:
            return _not_before(at, fact.node, node)
        if fact.comparison not in _COMPARISONS:
            return invalid(at, f"{at}: {fact.comparison} is no comparison")
        refused = validate_name(f"{at}.name", fact.name) or _check_value(at, fact.value)
        if refused is not None:
            return refused
    return None


def _depth_of(one: Condition, most: int) -> int:
    """Return how deep conditions stand in each other; a little more than `most` if that is more."""
    if one.kind == Combine.FACT or most < 0:
        return 1
    return 1 + max([_depth_of(each, most - 1) for each in one.of], default=0)


def _check_value(at: str, value: FactValue) -> Rejected | None:
    if isinstance(value, str):
        return check_utf8_size(f"{at}.value", value, LIMITS.max_fact_bytes)
    if isinstance(value, float):
        is_finite = abs(value) < float("inf")
        return None if is_finite else invalid(f"{at}.value", f"{at}.value must be a finite number")
    return check_range(f"{at}.value", value, *_NUMBER_BOUNDS)


def check_attributes(field: str, attributes: tuple[tuple[str, FactValue], ...]) -> Rejected | None:
    """Return why attributes are refused, or None. Unlike facts, they cannot be floats."""
    for name, value in attributes:
        if isinstance(value, float):
            why = "an attribute must be a string, an integer or a boolean, not a float"
            return invalid(field, f"{field}[{name!a}]: {why}")
    return check_facts(field, attributes)


def check_facts(field: str, facts: tuple[tuple[str, FactValue], ...]) -> Rejected | None:
    """Return why facts, or attributes, are refused, or None."""
    if len(facts) > LIMITS.max_facts:
        return too_large(field, len(facts), LIMITS.max_facts, "items")
    for name, value in facts:
        refused = validate_name(f"{field} name", name) or _check_value(f"{field}[{name}]", value)
        if refused is not None:
            return refused
    return None


def check_commit(commit: Commit) -> Rejected | None:
    """Return why a commit is refused, whatever task it belongs to; or None."""
    return (
        check_facts("commit.facts", commit.facts)
        or check_items("commit.items", commit.items)
        or _check_added(commit)
        or _check_signals(commit)
        or _check_releases(commit)
    )


def check_items(field: str, items: tuple[CommittedItem, ...]) -> Rejected | None:
    """Return why items for maps are refused, or None."""
    size = 0
    if len(items) > LIMITS.max_map_items:
        return too_large(field, len(items), LIMITS.max_map_items, "items")
    for payload, key, limits in items:
        size += size_of(payload)
        if key or limits:
            refused = _check_item_needs(field, key, limits)
            if refused is not None:
                return refused
    limit = LIMITS.max_commit_bytes
    return too_large(field, size, limit, "bytes") if size > limit else None


def _check_item_needs(field: str, key: str, limits: tuple[tuple[str, int], ...]) -> Rejected | None:
    return validate_name(f"{field}.fairness_key", key, empty_allowed=True) or check_amounts(
        f"{field}.limits", limits, LIMITS.max_limits_per_task
    )


def _check_added(commit: Commit) -> Rejected | None:
    if len(commit.children) > LIMITS.max_added_nodes:
        return too_large("commit.children", len(commit.children), LIMITS.max_added_nodes, "nodes")
    return _check_nodes("commit.children", commit.children) if commit.children else None


def _check_signals(commit: Commit) -> Rejected | None:
    if len(commit.signals) > LIMITS.max_commit_signals:
        return too_large("commit.signals", len(commit.signals), LIMITS.max_commit_signals, "items")
    for signal in commit.signals:
        refused = check_signal("commit.signals.", *signal)
        if refused is not None:
            return refused
    return None


def check_signal(at: str, name: str, value: bytes, signal_id: str) -> Rejected | None:
    """Return why a signal to a workflow is refused, or None."""
    if not signal_id:
        return invalid(f"{at}id", f"{at}id must not be empty: it tells a repeat from a new signal")
    return (
        validate_name(f"{at}name", name)
        or check_utf8_size(f"{at}id", signal_id, LIMITS.max_journal_key_bytes)
        or check_bytes(f"{at}value", value, LIMITS.max_payload_bytes)
    )


def _check_releases(commit: Commit) -> Rejected | None:
    names = [name for name, _ in commit.releases]
    if len(names) > LIMITS.max_commit_releases:
        return too_large("commit.releases", len(names), LIMITS.max_commit_releases, "items")
    if len(set(names)) < len(names):
        return invalid("commit.releases", "commit.releases names a lock twice")
    for name in names:
        refused = validate_name("commit.releases.name", name)
        if refused is not None:
            return refused
    return None


def _with_examples(node: Node) -> Node:
    """Return a node with a valid value for each computed option, so that it can be checked like any
    other."""
    does, undo = node.does, node.compensate
    if isinstance(does, TaskSpec):
        does = _example(does, options_of(node.computed, undo=False))
    elif isinstance(does, Wait) and any(one.name == SLEEP for one in node.computed):
        does = does._replace(timeout_ms=1)
    undo = undo and _example(undo, options_of(node.computed, undo=True))
    return node._replace(does=does, compensate=undo)


def _example(spec: TaskSpec, options: tuple[Argument, ...]) -> TaskSpec:
    return with_values(spec, {one.name: "key" for one in options if one.name != DELAY})


def _check_computed(at: str, node: Node, known: Container[str]) -> Rejected | None:
    """Return the first mistake in the computed options of a node. `known`: the nodes before it."""
    refused = _check_sources(at, node.computed)
    for one in () if refused else node.computed:
        undoes = one.name.startswith(UNDO)
        if not _has_option(node, one.name):
            return invalid(at, f"{at}: node {node.name!a} has no option {one.name!a} to compute")
        if one.kind in NODE_ARGUMENTS and one.of not in known:
            return invalid(
                at, f"{at}: {one.of!a} must be a node that is defined before {node.name!a}"
            )
        if one.kind == ArgumentKind.ITEM and not undoes and (not node.map or node.map.batch > 1):
            return invalid(at, f"{at}: {one.name!a} requires a map with one item per task")
        lists = len(node.map.lists) if node.map and not undoes else 0
        if one.kind == ArgumentKind.ITEM and one.of and int(one.of) >= lists:
            return invalid(at, f"{at}: there is no list at index {one.of}")
    return refused


def _has_option(node: Node, name: str) -> bool:
    if name == SLEEP:
        return isinstance(node.does, Wait) and not node.does.signals
    spec = node.compensate if name.startswith(UNDO) else node.does
    name = name.removeprefix(UNDO)
    return isinstance(spec, TaskSpec) and (name in _OF_TASKS or name.startswith(LABEL))


def _check_keys(keys: Keys) -> Rejected | None:
    """Return the first mistake in the keys of a whole workflow."""
    for one in keys.computed:
        is_known = one.kind in {ArgumentKind.INPUT, ArgumentKind.VALUE}
        if one.name not in {CONCURRENCY, FAIRNESS} or not is_known:
            why = (
                f"a workflow can only take {CONCURRENCY} and {FAIRNESS} from its input or from a "
                "literal value"
            )
            return invalid("keys", f"keys: {why}")
    key = "key" if any(one.name == CONCURRENCY for one in keys.computed) else ""
    needs = Needs(None, key, keys.limit or int(bool(key)), "", keys.strategy)
    return _check_sources("keys", keys.computed) or check_needs(needs)


def _check_sources(at: str, options: tuple[Argument, ...]) -> Rejected | None:
    if len(options) > _MAX_COMPUTED:
        return too_large(at, len(options), _MAX_COMPUTED, "items")
    if len({one.name for one in options}) < len(options):
        return invalid(at, f"{at}: an option is computed twice")
    for one in options:
        refused = (
            validate_name(f"{at}.name", one.name)
            or validate_name(at, one.of, empty_allowed=True)
            or validate_name(f"{at}.field", one.field, empty_allowed=one.kind != ArgumentKind.FACT)
            or check_bytes(f"{at}.value", inline_only(one.value), _MAX_VALUE_BYTES)
        )
        if refused is not None:
            return refused
    return None
