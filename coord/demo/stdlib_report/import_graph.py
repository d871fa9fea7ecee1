"""Queries on the import graph, with deterministic results."""

from __future__ import annotations

Graph = dict[str, set[str]]


def importers(graph: Graph) -> Graph:
    """Return the graph with every edge reversed."""
    turned: Graph = {name: set() for name in graph}
    for name, targets in graph.items():
        for target in targets:
            turned[target].add(name)
    return turned


def reachable(graph: Graph, start: str) -> set[str]:
    """Return everything that `start` imports, directly or indirectly, except `start` itself."""
    seen: set[str] = set()
    waiting = [start]
    while waiting:
        for target in graph[waiting.pop()] - seen:
            seen.add(target)
            waiting.append(target)
    return seen - {start}


def cycles(graph: Graph) -> list[list[str]]:
    """Return groups of two or more modules that all reach each other, the largest group first."""
    turned = importers(graph)
    groups = []
    left = set(graph)
    for name in sorted(graph):
        if name in left:
            group = {name} | (reachable(graph, name) & reachable(turned, name))
            left -= group
            if len(group) > 1:
                groups.append(sorted(group))
    return sorted(groups, key=lambda group: (-len(group), group))
