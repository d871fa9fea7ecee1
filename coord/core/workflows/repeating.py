"""The guard `max_repeats` for nodes whose input is known only when they open.

A planner that goes on without end adds, again and again, a task that adds the next one. So a node
is compared with those that have led to it: the one whose task has added it, the one that has
added that, and so on. Other nodes may well have the same input by chance, as many empty pages
have."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice
from typing import Final
from zlib import crc32

from coord.core.base.context import Context
from coord.core.base.digests import mix_bytes, mix_plain
from coord.core.base.refusal import Rejected
from coord.core.workflows.definitions import ArgumentKind, Node
from coord.core.workflows.graph import NO_NODE, kind_of
from coord.core.workflows.guarding import around, guards_of
from coord.core.workflows.inputs import Input, input_of, results_handed_out
from coord.core.workflows.records import FlowNode, Parts, Workflow
from coord.core.workflows.refusals import guard_met
from coord.core.workflows.results import result_count
from coord.core.workflows.tables import FlowTables

_LEVEL: Final = 7
_LOOKED_AT: Final = 1_000  # nodes that have led to one; that takes less than a millisecond
_MAX_RESULTS: Final = 1_000
_BYTES_A_STEP: Final = 65_536  # of `Context.steps_left`: to hash so many takes as long


def refuse_call(
    ctx: Context, tables: FlowTables, workflow: Workflow, place: int, node: FlowNode
) -> Rejected | None:
    """Return why a node that a task has added cannot begin, since too many of those that have led
    to it did the same; or None. `node` comes from `edit`, and remembers what it does."""
    graph = tables.graph(workflow)
    kind = kind_of(graph.nodes[place])
    if ctx.level < _LEVEL or graph.parents[place] == NO_NODE or kind is None:
        return None
    if not _is_small(tables, workflow, graph.nodes[place]):
        return None
    found = input_of(tables, workflow, place, node, ctx.level)
    ctx.steps_left -= (len(found.payload) + len(found.of_workflow)) // _BYTES_A_STEP
    node.call = _hash_of(tables, workflow, found, crc32(kind.encode()))
    count = 1
    for one, before in islice(_led_to(tables, workflow, place), _LOOKED_AT if node.call else 0):
        count += before.call == node.call
        most = guards_of(tables.stored(one)).max_repeats
        if count > most:
            return guard_met("max_repeats", most)
    return None


def _is_small(tables: FlowTables, workflow: Workflow, spec: Node) -> bool:
    """Return whether the results that a node may work on are few enough to be read here."""
    places = tables.graph(workflow).places
    names = [one.of for one in spec.input if one.kind == ArgumentKind.NODE]
    names += [edge.node for edge in spec.after]
    if len(names) > _MAX_RESULTS:
        return False
    return sum([result_count(tables, workflow, places[one]) for one in names]) <= _MAX_RESULTS


def _led_to(
    tables: FlowTables, workflow: Workflow, place: int
) -> Iterator[tuple[Workflow, FlowNode]]:
    """Yield the nodes whose tasks have led to this one, the latest first, and their workflows."""
    for one in around(tables, workflow):
        if one is not workflow:
            yield one, tables.nodes[one.serial, place]
        parents = tables.graph(one).parents
        while parents[place] != NO_NODE:
            place = parents[place]
            yield one, tables.nodes[one.serial, place]
        place = one.parent[1]


def _hash_of(tables: FlowTables, workflow: Workflow, found: Input, crc: int) -> int:
    """Return a hash of an input; 0 if it has too many results to look at."""
    crc = _mix_parts(mix_bytes(mix_bytes(crc, found.payload), found.of_workflow), found.parts)
    handed_out = results_handed_out(tables, workflow, found.before)
    for one, results in zip(found.before, handed_out, strict=True):
        if results is None:
            return 0
        for _, result in results:
            crc = mix_bytes(crc, result or b"")
        crc = mix_plain(crc, (one.is_list, one.in_all))
    # Nodes that are added later have other names. What counts is which results are meant.
    places, numbers = tables.graph(workflow).places, [one.place for one in found.before]
    for part in found.arguments:
        is_node = part.kind == ArgumentKind.NODE
        of = numbers.index(places[part.of]) if is_node else part.of
        crc = mix_plain(crc, (int(part.kind), part.name, of, part.field, part.in_list))
        crc = mix_bytes(crc, part.value)
    return crc or 1


def _mix_parts(crc: int, parts: Parts) -> int:
    for part in parts:
        crc = mix_plain(crc, (part.name, part.field, part.in_list))
        value = part.value
        crc = mix_bytes(crc, value) if isinstance(value, bytes) else _mix_parts(crc, value)
    return crc
