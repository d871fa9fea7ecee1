"""Phrases that say what a run has tested, for the terminal and the report."""

from __future__ import annotations

import itertools

from chaos.run.runner import RunOptions, RunRecord
from coord.common.terminal.text import counted


def cluster_of(record: RunRecord) -> str:
    nodes = counted(record.options.nodes, "node")
    if record.deployed is None:
        return f"its own local cluster of {nodes}"
    return f"cluster {record.deployed.cluster_id} at {record.options.cluster}, with {nodes}"


def work_of(options: RunOptions) -> str:
    parts = list(options.workloads)
    if (found := options.application) is not None:
        parts.insert(0, counted(len(found.workers) * found.replicas, "worker"))
    return ", ".join(parts)


def faults_of(options: RunOptions) -> str:
    if not options.cluster:
        return options.nemesis
    return "--fault-command" if options.fault_command else "the operator's faults"


def faults_seen(record: RunRecord) -> str:
    """Describe the effects of the operator's faults, as far as the nodes' roles show them."""
    samples = [roles for _, roles in record.roles]
    leaders = [node for roles in samples for node, role in roles.items() if role == "leader"]
    changes = sum(before != after for before, after in itertools.pairwise(leaders))
    silent = {node for roles in samples for node, role in roles.items() if role == "no answer"}
    if not changes and not silent:
        return "no leader change and no unreachable node, so this run says little about faults"
    unreachable = ", ".join(sorted(silent)) or "none"
    return f"{counted(changes, 'leader change')}; unreachable at times: {unreachable}"
