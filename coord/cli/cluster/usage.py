"""The use of memory and disk, as `coord status` and `coord quota` show it."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import asdict

from coord.cli.output import byte_count
lazy from coord.client.cluster_types import ResourceUsage


def usage_json(usage: Iterable[ResourceUsage]) -> dict[str, object]:
    """Return the usage by resource."""
    return {one.resource: {**asdict(one), "used_by": dict(one.used_by)} for one in usage}


def used_by(usage: ResourceUsage) -> str:
    """Return what uses a resource, the largest part first."""
    return ", ".join(f"{name} {byte_count(size)}" for name, size in usage.used_by) or "nothing"


def alarm_lines(usage: Iterable[ResourceUsage]) -> list[str]:
    """Return what is full, what uses it and what to do."""
    lines = []
    for one in usage:
        if one.alarm:
            running = "wait for space" if one.exhausted else "continue"
            lines += [
                f"ALARM: the {one.resource} quota is reached ({byte_count(one.bytes)} of "
                f"{byte_count(one.limit_bytes)}); new work is rejected, running tasks {running}",
                f"  used by: {used_by(one)}",
                f"  what to do: {one.remedy}",
            ]
            if one.resource == "disk" and "blobs" in dict(one.used_by):
                lines.append(
                    "  blobs include task and workflow values of more than 1 MiB: "
                    "see `coord blob list --owned`"
                )
    return lines
