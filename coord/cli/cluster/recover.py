"""`coord recover`: a working cluster from the data directory of one surviving node."""

from __future__ import annotations

import socket
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, Final

import typer

from coord.cli.cluster.restore import node_in, warn_about_owner, warnings_for
from coord.cli.exits import USAGE, CommandError, require_posix
from coord.cli.output import Output, note, utc_time
from coord.cli.remote import OutputOption, output_of
from coord.common.terminal.help import PlainCommand
from coord.common.terminal.interrupts import take_interrupts
from coord.common.terminal.options import whole
from coord.common.terminal.text import counted
from coord.common.textfiles import read_lines, standard_input

if TYPE_CHECKING:
    from coord.node.config import ServerConfig
    from coord.node.recovery.recover import Recovered
    from coord.node.recovery.stopped import StoppedNode

_PROBE_TIMEOUT_S: Final = 1.0
_SOURCE: Final = "this node's last write"


def register(app: typer.Typer) -> None:
    app.command("recover", cls=PlainCommand)(recover)


def recover(
    ctx: typer.Context,
    config: Annotated[
        Path, typer.Option(metavar="FILE", help="Configuration file of the surviving node.")
    ],
    yes: Annotated[bool, typer.Option("--yes", "-y", help="Do not ask for confirmation.")] = False,
    dry_run: Annotated[
        bool, typer.Option("--dry-run", help="Only show what may be lost; change nothing.")
    ] = False,
    before_index: Annotated[
        int | None,
        whole(
            "--before-index",
            low=1,
            high=(1 << 64) - 1,
            show_default=False,
            help="Drop log entry N and all later ones. Use it if every node stops at that entry.",
        ),
    ] = None,
    output: OutputOption = None,
) -> None:
    """Rebuild a cluster that has permanently lost its quorum, from one stopped node.

    The node becomes the only member of a new cluster, which starts on hold as after a restore. The
    command first shows what may be lost, and asks. It keeps the node's previous files."""
    require_posix("coord recover")
    from coord.node.recovery import recover as recovery
    from coord.node.recovery.stopped import fails_up_to, open_stopped

    take_interrupts()
    out, (settings, target) = output_of(ctx, output), node_in(config)
    facts: dict[str, Any] = {"cluster_id": target.cluster_id, "node_id": target.node_id}
    done = None if dry_run else recovery.finish_interrupted(target.data_dir)
    if done is None:
        if before_index is not None:
            facts["before_index"] = before_index
            facts["entry_fails"] = fails_up_to(target.data_dir, before_index)
        with open_stopped(target.data_dir, before_index) as node:
            recovery.check_owner(node, target)
            facts |= _assess(node, settings)
            facts["missing_values"] = recovery.count_missing_values(node)
            if not (out.is_json and (yes or dry_run)):
                for line in _describe(facts):
                    (note if out.is_json else out.line)(line)
            if not dry_run:
                if not yes:
                    _confirm(out, target.node_id, node.dropped_entries)
                (own,) = (m for m in settings.cluster_members() if m.node_id == target.node_id)
                done = recovery.recover(node, target, own)
    _report(out, facts, done)
    if done is not None:
        warn_about_owner(target.data_dir)
        if done.history_error:
            note(
                f"warning: the cluster starts with an empty run history ({done.history_error}); "
                f"the old one is in {done.previous_files}"
            )


def _assess(node: StoppedNode, settings: ServerConfig) -> dict[str, Any]:
    state = node.machine.state
    members = node.members or settings.cluster_members()  # the configuration may be out of date
    others = [one for one in members if one.node_id != node.node_id]
    return {
        "revision": state.revision,
        "log_index": node.index,
        "log_term": node.term,
        "dropped_entries": node.dropped_entries,
        "last_write_unix_ms": state.wall_ms,
        "tasks": len(state.tasks),
        "keys": len(state.kv),
        "may_lose_writes": not node.is_complete,
        "was_voting": node.was_voting,
        "dropped_members": sorted({*node.voters, *(m.node_id for m in others)} - {node.node_id}),
        "running_members": [one.node_id for one in others if _is_listening(one.peer_address)],
    }


def _is_listening(address: str) -> bool:
    host, _, port = address.rpartition(":")
    try:
        socket.create_connection((host.strip("[]"), int(port)), _PROBE_TIMEOUT_S).close()
    except OSError:
        return False
    return True


def _describe(facts: dict[str, Any]) -> list[str]:
    node_id, last_write = facts["node_id"], utc_time(facts["last_write_unix_ms"])
    lines = [
        f"node {node_id} of cluster {facts['cluster_id']}: revision {facts['revision']}, log term "
        f"{facts['log_term']}, log index {facts['log_index']}, last write {last_write} (tasks: "
        f"{facts['tasks']}, keys: {facts['keys']})"
    ]
    if "before_index" in facts:
        lines += _describe_cut(facts)
    elif facts["may_lose_writes"]:
        lines.append(
            f"Writes that the other members acknowledged after {last_write} will be lost, and "
            "writes that were in progress then may take effect. If several nodes survived, "
            "recover the one with the highest log term, then log index."
        )
    else:
        lines.append("This node was the only voter, so no acknowledged write will be lost.")
    if not facts["was_voting"]:
        lines.append("This node was still copying the log, so its state may be far behind.")
    if missing := facts["missing_values"]:
        lines.append(
            f"This node lacks an intact copy of {counted(missing, 'large value')}, which will be "
            "lost. If another node survived, consider recovering that one instead."
        )
    lines.append("All sessions, locks and leases will end.")
    if dropped := facts["dropped_members"]:
        lines.append(f"These nodes will no longer be members: {', '.join(dropped)}.")
    if running := facts["running_members"]:
        instead = (
            f"If they still serve, rebuild {node_id}"
            if "before_index" in facts
            else f"If they and {node_id} are a majority, start {node_id}"
        )
        lines.append(
            f"WARNING: these nodes are still running: {', '.join(running)}. {instead} instead and "
            "lose nothing. Otherwise stop them first."
        )
    return lines


def _describe_cut(facts: dict[str, Any]) -> list[str]:
    index, dropped = facts["before_index"], facts["dropped_entries"]
    if not dropped:
        advice = (
            "It may lack acknowledged writes: recover another node that stopped at that entry."
            if facts["may_lose_writes"]
            else "Check the index in the node's latest `node.fatal` event."
        )
        return [f"WARNING: this node's log ends before entry {index}, so none is dropped. {advice}"]
    count = f"Recovery drops {_entries(dropped)}, starting with entry {index}."
    if not facts["entry_fails"]:
        return [
            count,
            f"WARNING: replaying entry {index} reproduces no bug, so acknowledged writes may "
            "be lost. Check the index in this node's latest `node.fatal` event, or omit "
            "--before-index.",
        ]
    return [
        count,
        f"If this node stopped at entry {index} and no node ever got past it, no acknowledged "
        "write is lost. If one did, for example before an upgrade, all writes after "
        f"{utc_time(facts['last_write_unix_ms'])} are lost: start that node's release instead.",
    ]


def _entries(count: int) -> str:
    return counted(count, "log entry", "log entries")


def _confirm(out: Output, node_id: str, dropped_entries: int) -> None:
    out.flush()
    action = f"Drop {_entries(dropped_entries)} and make" if dropped_entries else "Make"
    sys.stderr.write(f"{action} {node_id} the only member of the cluster? [y/N] ")
    sys.stderr.flush()
    _, answer = next(read_lines(standard_input()), (0, None))
    if answer is None:
        note("")
        raise CommandError("no answer, so nothing was changed; pass --yes to confirm", USAGE)
    if answer.strip().lower() not in {"y", "yes"}:
        raise CommandError("cancelled; nothing was changed")


def _report(out: Output, facts: dict[str, Any], done: Recovered | None) -> None:
    warnings = warnings_for(facts.get("last_write_unix_ms", 0), _SOURCE)
    if done is not None and done.missing_values:
        warnings.append(
            f"The cluster lacks {counted(done.missing_values, 'large value')}, so some reads fail "
            "with VALUE_LOST, and so do backups unless you pass --skip-missing-values."
        )
    if out.is_json:
        if "before_index" in facts:
            warnings += _describe_cut(facts)
        outcome = {
            "recovered": done is not None,
            "previous_files": done and str(done.previous_files),
            "missing_values": done.missing_values if done else facts["missing_values"],
        }
        out.json({**facts, **outcome, "warnings": warnings})
    elif done is not None:
        out.line(f"recovered {facts['node_id']}; its previous files are in {done.previous_files}")
        if facts.get("dropped_entries"):
            out.line(
                "The same request or timer can stop the cluster again. Before you start this node, "
                "see docs/operations/crash-loop.md."
            )
        out.line(
            "Start this node. Then, for each other node in turn: run `coord member add`, start the "
            "node with an empty data directory, and run `coord member promote`."
        )
        for line in warnings:
            out.line(line)
