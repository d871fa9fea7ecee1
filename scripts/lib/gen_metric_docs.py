"""Generate docs/reference/metrics.md from the declarations of the metrics."""

from __future__ import annotations

from collections.abc import Iterable

from prometheus_client import CollectorRegistry

from agentnode.process.metrics import WorkerMetrics
from coord.node.metrics.cluster import CLUSTER
from coord.node.metrics.exporter import UNNAMED, UNNAMED_AGE
from coord.node.metrics.families import Family
from coord.node.metrics.groups import Group
from coord.node.metrics.named import GROUPS
from coord.node.metrics.node import NODE
from coord.node.metrics.requests import REQUESTS

INTRODUCTION = """\
# Metrics

Every Prometheus metric of nodes and workers. [Monitoring](../operations/monitoring.md) explains
how to collect them. On Linux, both also export the standard `process_*` metrics for CPU, memory and
open files.
"""
HEAD = ("| Metric | Type | Labels | Description |", "| --- | --- | --- | --- |")
_IN_OTHER = {sum: "", max: " `(other)` has the maximum.", None: " Not in `(other)`."}

Entry = tuple[str, str, Iterable[str], str]


def sections() -> dict[str, tuple[str, list[Entry]]]:
    """Return the introduction and the metrics of each section."""
    found = {
        "Each node": ("Every node exports these about itself.", _entries((*NODE, *REQUESTS))),
        "The cluster": ("Only the leader exports these.", _entries(CLUSTER)),
    }
    found["The cluster"][1].extend(
        (one.name, one.kind, ("kind",), one.help) for one in (UNNAMED, UNNAMED_AGE)
    )
    for group in GROUPS:
        about = (
            "Only the leader exports these. `ns` is the namespace, and is empty for the default "
            "one.\nSome may be [combined under the name `(other)`]"
            "(../operations/monitoring.md#names-in-labels)."
        )
        found[f"{group.label.capitalize()}s"] = (about, _columns(group))
    found["Workers"] = ("A worker exports these if it has `--metrics-listen`.", _worker_entries())
    return found


def page() -> str:
    lines = [INTRODUCTION]
    for title, (about, entries) in sections().items():
        lines += [f"## {title}", "", about, "", *HEAD]
        for name, kind, labels, text in entries:
            lines.append(f"| `{name}` | {kind} | {_code(labels) or '–'} | {text} |")
        lines.append("")
    return "\n".join(lines)


def _code(words: Iterable[str]) -> str:
    return ", ".join(f"`{word}`" for word in words)


def _entries(families: Iterable[Family]) -> list[Entry]:
    return [(one.name, one.kind, one.labels, one.help) for one in families]


def _columns(group: Group) -> list[Entry]:
    return [
        (
            one.name,
            one.kind,
            (*group.labels, *(("state",) if one.states else ())),
            one.help
            + (f" States: {_code(one.states)}." if one.states else "")
            + _IN_OTHER[one.combine],  # type: ignore[index]
        )
        for one in group.columns
    ]


def _worker_entries() -> list[Entry]:
    registry = CollectorRegistry()
    WorkerMetrics(1, registry)
    suffix = {"counter": "_total"}
    labels = {"counter": ("queue", "type", "outcome"), "histogram": ("queue", "type")}
    return [
        (one.name + suffix.get(one.type, ""), one.type, labels.get(one.type, ()), one.documentation)
        for one in registry.collect()
    ]
