"""What `chaos run` tests: its own cluster, the user's workers on it, or a deployed cluster. This
module has the options that belong to each, and what the user is told before the run starts."""

from __future__ import annotations

import os
import sys
from collections.abc import Collection, Mapping

import typer

from chaos.commands.failing import fail
from chaos.nemeses import NEMESES
from chaos.nemeses.agents import AGENTS
from chaos.run import probe
from chaos.run.runner import RunOptions
from chaos.run.schedule import needs_of
from chaos.workloads import WORKLOADS
from coord.client import ClusterStatus
from coord.common.advice import cited
from coord.common.terminal.text import printable

WORKER_NEMESES = "agent-kill,kill:leader,agent-zombie,agent-partition,partition:isolate-leader"
CLUSTER_WORKLOADS = "register,locks,tasks"

# Each of these options needs one of the others.
_NEEDS = {
    "load": ("worker",),
    "check": ("worker",),
    "replicas": ("worker",),
    "fault_command": ("cluster",),
    "drain": ("worker", "fault_command"),
}
_LOCAL_ONLY = ("worker", "nodes", "nemesis", "network", "setting", "secure", "hold", "base_port")
_NOT_EMPTY = ("worker", "load", "check", "cluster", "fault_command")


def given_options(ctx: typer.Context) -> set[str]:
    """Return the names of the parameters that are on the command line."""
    sources = {name: ctx.get_parameter_source(name) for name in ctx.params}
    return {name for name, source in sources.items() if source and source.name == "COMMANDLINE"}


def check_combination(given: Collection[str], values: Mapping[str, object]) -> None:
    """End the command if an option would be ignored."""
    for name in _NOT_EMPTY:
        value = values[name]
        texts = value if isinstance(value, list | tuple) else [value]
        if name in given and not all(str(text).strip() for text in texts):
            fail(f"{_flag(name)} is empty; check for an unset shell variable")
    for name, others in _NEEDS.items():
        if name in given and not any(other in given for other in others):
            fail(f"{_flag(name)} needs {' or '.join(map(_flag, others))}")
    if "base_port" in given and values["network"] == "netns":
        fail("--base-port needs --network proxy: with netns, the nodes use no ports of this host")
    for name in _LOCAL_ONLY if "cluster" in given else ():
        if name in given and (name, values[name]) != ("nemesis", "none"):
            fail(
                f"{_flag(name)} applies only to a cluster that chaos starts; with --cluster, cause "
                "faults by hand or with --fault-command"
            )


def worker_nemeses(lacks: frozenset[str]) -> str:
    """Return the default faults for the user's workers that this network supports."""
    return ",".join(
        one for one in WORKER_NEMESES.split(",") if not NEMESES[one.partition(":")[0]].needs & lacks
    )


def without_agents(workloads: tuple[str, ...], *, is_all: bool) -> tuple[str, ...]:
    """Return the workloads that start no workers. End the command if the user named another."""
    for name in workloads:
        if WORKLOADS[name].agents and not is_all:
            fail(f"workload {name} starts its own workers: omit it with --worker or --cluster")
    return tuple(name for name in workloads if not WORKLOADS[name].agents)


def show_notes(options: RunOptions) -> None:
    """Say so if the run will test less than the user may expect."""
    endpoints = os.environ.get("COORD_ENDPOINTS")
    if endpoints and not options.cluster:
        _say(
            f"note: chaos run starts its own cluster, and does not test {endpoints} (--endpoints, "
            "COORD_ENDPOINTS); to test a deployed cluster, pass --cluster"
        )
    if options.application and options.specs and AGENTS not in needs_of(options.specs):
        _say(
            "note: --nemesis has no fault that kills, freezes or cuts off a worker; add "
            "agent-kill, agent-zombie or agent-partition"
        )


def confirm(options: RunOptions, status: ClusterStatus, namespace: str, *, yes: bool) -> None:
    """Describe the test of a deployed cluster, and end the command unless the user agrees."""
    members = ", ".join(f"{member.id} ({member.address})" for member in status.members)
    rate = options.workload.rate * len(options.workloads) + 1 / probe.EVERY_S
    _say(f"Cluster:   {status.cluster_id} at {options.cluster}")
    _say(f"Nodes:     {members}")
    _say(f"Load:      about {rate:g} calls a second for {options.duration_s:g} s")
    _say(f"Data:      namespace {namespace} and keys under {namespace}/, deleted afterwards")
    _say(f"Faults:    {options.fault_command or 'none, unless you cause them during the run'}")
    if yes:
        return
    if sys.stdin is None or not sys.stdin.isatty():
        fail("testing a deployed cluster needs confirmation, but there is no terminal; pass --yes")
    if not typer.confirm("Start the test?", err=True):
        fail("cancelled; nothing was written to the cluster")


def left_behind(endpoints: str, namespace: str, reason: str) -> str:
    """Return the message for a cleanup that has failed."""
    command = cited(
        "coord", ("--endpoints", endpoints), "erase", ("--namespace", namespace), ("--all", True)
    )
    return (
        f"the test's data is still in the cluster: {reason}; delete it with "
        f"{command}, which also discards the earlier versions of all other keys"
    )


def _flag(name: str) -> str:
    return f"--{name.replace('_', '-')}"


def _say(line: str) -> None:
    typer.echo(printable(line), err=True)
