"""The work of `coord init`, and what it tells people to do next."""

from __future__ import annotations

import datetime as dt
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

import typer

from coord.cli.amounts import period_ms
from coord.cli.exits import CommandError
from coord.cli.output import Output
from coord.common.advice import command_line, export_line
from coord.node.provision.cluster import ClusterFiles, create, open_files
from coord.node.provision.layout import (
    ClusterPlan,
    NodePlan,
    ProvisionError,
    hosts_in,
    node_in,
    nodes_in,
)
from coord.node.provision.recovery import recover_admin
from coord.security.authority import CERTIFICATE_DAYS


class Setup:
    """The files of a cluster in `directory`, and the output of the command that changes them."""

    def __init__(self, out: Output, directory: Path, days: int | None) -> None:
        self._out = out
        self._directory = directory.expanduser().absolute()
        self._days = days or CERTIFICATE_DAYS

    def begin(
        self,
        nodes: str | None,
        cluster_id: str | None,
        client_certificates: bool,
        offline_authority: bool,
        extra_hosts: str = "",
    ) -> None:
        """Make the files. If the same cluster is set up there already, only add a missing release
        key, and say again how it is started."""
        with _explained():
            plan = ClusterPlan(
                cluster_id or "coord",
                nodes_in(nodes or "3"),
                client_certificates,
                offline_authority,
                hosts_in(extra_hosts),
            )
            there = open_files(self._directory, self._days)
            if there is None:
                files = create(self._directory, plan, self._days)
                self._show(files, _how_to_begin(files, "is set up in"))
                return
        if extra_hosts and there.plan.extra_hosts != plan.extra_hosts:
            raise CommandError(
                f"{self._directory} already contains a cluster, and was not overwritten; to change "
                "its extra hosts, pass only --dir, --renew and --extra-hosts"
            )
        asked = bool(nodes or cluster_id or client_certificates or offline_authority)
        if asked and there.plan != replace(plan, extra_hosts=there.plan.extra_hosts):
            names = ", ".join(f"{node.node_id}={node.client_address}" for node in there.plan.nodes)
            raise CommandError(
                f"{self._directory} already contains cluster {there.plan.cluster_id} with nodes "
                f"{names}, and was not overwritten; choose another --dir, or add a node with --add"
            )
        with _explained():
            change = "has a new release key" if there.add_release_key() else "is unchanged"
        self._show(there, _how_to_begin(there, f"{change}: it is already set up in"))

    def add(self, text: str) -> None:
        """Make the files of one more node."""
        with _explained():
            node = node_in(text)
            files = _existing(self._directory, self._days).add(node)
        self._show(files, _how_to_add(files, node))

    def renew(self, *, offline: bool = False, extra_hosts: str = "") -> None:
        """Replace all certificates."""
        with _explained():
            files = _existing(self._directory, self._days)
            if extra_hosts:
                files = files.with_extra_hosts(hosts_in(extra_hosts))
            if offline:
                files = files.without_key_on_nodes()
            files.renew()
        self._show(files, _how_to_renew(files, "The certificates were renewed.", offline))

    def replace_authority(self, keep: str, *, offline: bool = False) -> None:
        """Replace the authority too. The old one stays trusted for the period `keep`."""
        kept_ms = 0 if keep == "0" else period_ms(keep, "--keep-old")
        with _explained():
            files = _existing(self._directory, self._days)
            if offline:
                files = files.without_key_on_nodes()
            files.replace_authority(dt.timedelta(milliseconds=kept_ms))
        trusted = f"stays trusted for {keep}" if kept_ms else "is no longer trusted"
        what = f"The CA and all certificates were replaced. The old CA {trusted}."
        self._show(files, _how_to_renew(files, what, offline))

    def _show(self, files: ClusterFiles, lines: Iterator[str]) -> None:
        if self._out.is_json:
            self._out.json(
                {
                    "cluster_id": files.plan.cluster_id,
                    "directory": str(files.directory),
                    "credentials": str(files.credentials),
                    "release_key": str(files.release_key),
                    "nodes": [
                        {
                            "id": node.node_id,
                            "address": node.client_address,
                            "peer_address": node.peer_address,
                            "config": str(files.configuration_of(node.node_id)),
                        }
                        for node in files.plan.nodes
                    ],
                }
            )
            return
        for line in lines:
            typer.echo(line)


def certify_user(name: str, directory: Path, days: int | None) -> None:
    """Make a certificate for a user."""
    with _explained():
        path = _existing(directory.expanduser().absolute(), days or CERTIFICATE_DAYS).certify_user(
            name
        )
    typer.echo(f"The certificate and private key for {name} are in {path}.")
    typer.echo(f"Transfer the file securely. {name} can use it with:")
    typer.echo(f"  {_export(path)}")


def recover_admin_with(config: Path, out: Path) -> None:
    """Let the administrator in again."""
    with _explained():
        out = out.expanduser().absolute()
        recover_admin(config, out)
    typer.echo(
        f"{config} now contains the hash of a new token. Restart the node that uses this file."
    )
    typer.echo("Once it is up, you can act as the administrator with:")
    typer.echo(f"  {_export(out)}")
    typer.echo("The lost token stays valid until you revoke it. The new one is listed last:")
    typer.echo("  coord token list --user admin")
    typer.echo("  coord token revoke ID")


@contextmanager
def _explained() -> Iterator[None]:
    try:
        yield
    except ProvisionError as error:
        raise CommandError(str(error)) from None


def _existing(directory: Path, days: int) -> ClusterFiles:
    files = open_files(directory, days)
    if files is None:
        raise CommandError(
            f"no cluster found in {directory}; pass the --dir that `coord init` created"
        )
    return files


def _how_to_begin(files: ClusterFiles, state: str) -> Iterator[str]:
    plan = files.plan
    yield f"The cluster {plan.cluster_id} {state} {files.directory}."
    yield ""
    if all(node.is_local for node in plan.nodes):
        yield "Start each node in its own terminal or in the background:"
        for node in plan.nodes:
            yield f"  {_start(str(files.configuration_of(node.node_id)))}"
    else:
        yield "Copy each node's directory to its machine. It contains a private key."
        for node in plan.nodes:
            yield f"  {_copy(files, node)}"
        if files.first_data_directory.exists():
            first = plan.nodes[0].node_id
            yield (
                f"{first}/data permits {first} to found the cluster. After a lost disk, copy only "
                "coord.toml and tls."
            )
        yield "Start each node on its machine:"
        for node in plan.nodes:
            yield f"  {_start(f'coord-{node.node_id}/coord.toml')}    # on {node.host}"
    if len(plan.nodes) % 2 == 0:
        count = len(plan.nodes)
        yield (
            f"{count} nodes tolerate no more failures than {count - 1}. Clusters usually have 1, "
            "3 or 5."
        )
    yield "Then administer the cluster from this machine:"
    yield f"  {_export(files.credentials)}"
    yield "  coord status"
    yield ""
    yield f"Workers need {files.release_key}, and nodes must not get it."
    yield "Copy it next to each worker's credentials file, or set COORD_RELEASE_KEY to its content."
    authority = files.directory / "authority"
    yield f"Keep {authority} safe: anyone with the CA's key can impersonate any node or user."
    if not plan.offline_authority:
        yield "Each node's directory also has that key, for join tokens and automatic renewal."
        options = (
            ("--dir", str(files.directory)),
            ("--renew", True),
            ("--offline-authority", True),
        )
        yield f"To remove it: {command_line('coord init', *options)}"


def _how_to_add(files: ClusterFiles, node: NodePlan) -> Iterator[str]:
    here = str(files.configuration_of(node.node_id))
    yield (
        f"The files for {node.node_id} are in {files.directory / node.node_id}. Add it to the "
        "cluster:"
    )
    addresses = (("--address", node.client_address), ("--peer-address", node.peer_address))
    yield f"  {command_line('coord member add', node.node_id, *addresses)}"
    if node.is_local:
        yield f"  {_start(here)}"
    else:
        yield f"  {_copy(files, node)}"
        yield f"  {_start(f'coord-{node.node_id}/coord.toml')}    # on {node.host}"
    yield f"  {command_line('coord member promote', node.node_id)}"


def _how_to_renew(files: ClusterFiles, what: str, withdrawn: bool) -> Iterator[str]:
    yield what
    yield "The nodes reload them as soon as the files are in place, without a restart."
    for node in files.plan.nodes:
        if not node.is_local:
            source = str(files.certificates_of(node.node_id))
            yield "  " + command_line("scp -rp", source, f"{node.host}:coord-{node.node_id}/")
            if withdrawn:
                remove = command_line("rm -f", f"coord-{node.node_id}/tls/ca.key")
                yield f"  {command_line('ssh', node.host.strip('[]'))} {remove}"
    if withdrawn:
        yield "Without the CA's key, nodes accept no join tokens and renew no certificates."
        yield "If a node joined with a token, create its tls directory with --add, and copy it too."
    yield f"The administrator's credentials were also replaced: {files.credentials}"
    if (files.directory / "users").exists():
        yield f"So were the users' credentials in {files.directory / 'users'}."


def _copy(files: ClusterFiles, node: NodePlan) -> str:
    source = str(files.directory / node.node_id)
    return command_line("scp -rp", source, f"{node.host}:coord-{node.node_id}")


def _export(credentials: Path) -> str:
    return export_line("COORD_CREDENTIALS", str(credentials))


def _start(configuration: str) -> str:
    return command_line("coord serve", ("--config", configuration))
