"""`coord dev`: a whole cluster in one terminal, for trying things out.

Every node is a child process that runs `coord serve`. The logs of the nodes appear in this
terminal, with the name of the node in front of each line. A node that dies is started again, so a
user can kill one and watch the others take over. `coord web` is kept running in the same way.
Whatever ends the command, no process and no temporary file is left.
"""

from __future__ import annotations

import asyncio
import json
import os
import secrets
import shutil
import signal
import sys
import tempfile
import time
from asyncio.subprocess import PIPE, STDOUT, Process
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any, Final, TextIO

import grpc
import grpc.aio

from coord.common.advice import command_line, export_line
from coord.localcluster import web
from coord.localcluster.errors import LocalClusterError
from coord.localcluster.launch import NO_BOOTSTRAP_WAIT, bootstrap
from coord.localcluster.leash import Leash
from coord.localcluster.ports import require_free
from coord.localcluster.processes import record_of
from coord.localcluster.secured import Access, SecuredCluster
from coord.localcluster.state import ClusterState, make_layout
from coord.node.config import DEFAULT_CLIENT_PORT, PEER_PORT_OFFSET, ConfigError
from coord.pb import cluster_pb2, cluster_pb2_grpc
from coord.security.channels import aio_channel

DEFAULT_NODES: Final = 3
MAX_NODES: Final = 9
LAYOUT_FILE: Final = "dev.json"
OLD_CLUSTER_ID: Final = "dev"  # of data that was kept before layouts were stored

_WEB: Final = "web"  # the name of `coord web` among the processes
_HURRY_AFTER_S = 0.5
_KILL_AFTER_S = 10.0
_LOOK_EVERY_S = 0.1
_MAX_LINE_BYTES = 1024 * 1024
_RESTART_AFTER_S: Final = (1.0, 2.0, 5.0, 10.0)
# A node that ends within this time has not come up. After so many of those in a row it is left
# alone.
_TOO_SOON_S: Final = 5.0
_MAX_FAILED_STARTS: Final = 3
# 0: the node was removed from the cluster. 70: it does not trust its disk or state, and has said
# why.
_ENDS_FOR_GOOD: Final = {0: "left the cluster", 70: "stopped after a fatal error (see above)"}


class DevError(Exception):
    """A cluster that cannot be started. The message is one line."""


@dataclass(frozen=True, slots=True)
class Layout:
    """The layout of a cluster, which belongs to its data."""

    cluster_id: str
    nodes: int
    base_port: int
    secure: bool = False

    @property
    def addresses(self) -> dict[str, str]:
        """Return the addresses where clients reach the nodes."""
        return {f"n{n + 1}": f"127.0.0.1:{self.base_port + n}" for n in range(self.nodes)}

    @property
    def members(self) -> str:
        """Return the members in the form of the setting with that name."""
        return ";".join(
            f"n{n + 1}=127.0.0.1:{self.base_port + n + PEER_PORT_OFFSET},"
            f"127.0.0.1:{self.base_port + n}"
            for n in range(self.nodes)
        )

    @property
    def ports(self) -> dict[int, str]:
        """Return the ports, each with its purpose."""
        return {
            self.base_port + n + offset: f"{whose} of n{n + 1}"
            for n in range(self.nodes)
            for offset, whose in ((0, "clients"), (PEER_PORT_OFFSET, "peers"))
        }


def run(
    data_dir: Path | None = None,
    *,
    base_port: int | None = None,
    nodes: int | None = None,
    log_level: str = "info",
    secure: bool = False,
    output: TextIO | None = None,
    with_web: bool = False,
) -> int:
    """Run until Ctrl-C or SIGTERM. Return 0, or 1 when no node is left.

    Without a `data_dir`, the cluster uses a temporary one. `nodes` and `base_port` default to those
    of the data, or else to 3 and 7400. Client ports begin at `base_port`, peer ports 100 higher. A
    `secure` cluster has TLS and rules, and stays secured. Raises ConfigError and DevError."""
    temporary = data_dir is None
    folder = Path(tempfile.mkdtemp(prefix="coord-dev-")) if data_dir is None else data_dir
    leash = None
    try:
        known = _kept_layout(folder)
        layout = _new_layout(folder, nodes, base_port, secure) if known is None else known
        _require_same(folder, layout, nodes, base_port, secure=secure)
        try:
            require_free(layout.ports)
            if known is None:
                _keep_layout(folder, layout)
                if layout.cluster_id != OLD_CLUSTER_ID:
                    bootstrap(folder / "n1")
        except LocalClusterError as error:
            raise DevError(str(error)) from None
        secured = _secure(folder, layout) if layout.secure else None
        leash = Leash(folder if temporary else None)
        cluster = _DevCluster(folder, layout, log_level, output or sys.stdout, leash, secured)
        return asyncio.run(cluster.run(with_web))
    finally:
        if temporary:
            shutil.rmtree(folder, ignore_errors=True)
        if leash is not None:
            leash.let_go()


def _kept_layout(folder: Path) -> Layout | None:
    try:
        kept = json.loads((folder / LAYOUT_FILE).read_text(encoding="utf-8"))
        return Layout(
            str(kept["cluster_id"]),
            int(kept["nodes"]),
            int(kept["base_port"]),
            bool(kept.get("secure")),
        )
    except FileNotFoundError:
        return None
    except OSError, ValueError, KeyError, TypeError:
        raise DevError(f"{folder / LAYOUT_FILE} is not a valid 'coord dev' layout file") from None


def _new_layout(folder: Path, nodes: int | None, base_port: int | None, secure: bool) -> Layout:
    count = DEFAULT_NODES if nodes is None else nodes
    port = DEFAULT_CLIENT_PORT if base_port is None else base_port
    if not 1 <= count <= MAX_NODES:
        raise ConfigError([f"nodes: found {count}; allowed: 1 to {MAX_NODES}"])
    highest = 65_535 - PEER_PORT_OFFSET - count
    if not 1 <= port <= highest:
        raise ConfigError([f"base_port: found {port}; allowed: 1 to {highest}"])
    old = sum((folder / f"n{n + 1}").is_dir() for n in range(MAX_NODES))
    if old:
        return Layout(OLD_CLUSTER_ID, old, port)
    return Layout(f"dev-{secrets.token_hex(4)}", count, port, secure)


def _require_same(
    folder: Path, layout: Layout, nodes: int | None, base_port: int | None, *, secure: bool
) -> None:
    """Refuse other members and addresses than those of the data, which cannot be changed."""
    if nodes not in {None, layout.nodes} or base_port not in {None, layout.base_port}:
        advice = "omit --nodes and --base-port, or use a different --data-dir"
        held = f"{layout.nodes} nodes at base port {layout.base_port}"
        raise ConfigError([f"{folder} contains a cluster of {held}; {advice}"])
    if secure and not layout.secure:
        raise ConfigError(
            [f"{folder} contains a cluster that is not secured; use a different --data-dir"]
        )


def _keep_layout(folder: Path, layout: Layout) -> None:
    content = {
        "cluster_id": layout.cluster_id,
        "nodes": layout.nodes,
        "base_port": layout.base_port,
        "secure": layout.secure,
    }
    try:
        folder.mkdir(parents=True, exist_ok=True)
        (folder / LAYOUT_FILE).write_text(json.dumps(content) + "\n", encoding="utf-8")
    except OSError as error:
        raise DevError(f"cannot write to {folder}: {error.strerror}") from None


def _secure(folder: Path, layout: Layout) -> SecuredCluster:
    """Make the certificates and credentials, unless they are there."""
    secured = SecuredCluster(folder)
    nodes = make_layout(layout.nodes, layout.base_port, PEER_PORT_OFFSET)
    try:
        secured.prepare(ClusterState(layout.cluster_id, nodes))
    except LocalClusterError as error:
        raise DevError(str(error)) from None
    return secured


class _DevCluster:
    def __init__(
        self,
        folder: Path,
        layout: Layout,
        log_level: str,
        output: TextIO,
        leash: Leash,
        secured: SecuredCluster | None,
    ) -> None:
        self._secured = secured
        self._folder = folder
        self._layout = layout
        self._output = output
        self._log_level = log_level
        self._leash = leash
        self._processes: dict[str, Process] = {}
        self._stopping = asyncio.Event()
        nodes = make_layout(layout.nodes, layout.base_port, PEER_PORT_OFFSET)
        self._http = ClusterState(layout.cluster_id, nodes)  # assigns the HTTP ports
        self._web_pipe = -1

    async def run(self, with_web: bool) -> int:
        loop = asyncio.get_running_loop()
        for number in (signal.SIGINT, signal.SIGTERM):
            loop.add_signal_handler(number, self._stopping.set)
        keepers = [asyncio.create_task(self._keep(n)) for n in self._layout.addresses]
        web_keepers = [asyncio.create_task(self._keep_web())] if with_web else []
        announcer = asyncio.create_task(self._announce(web_keepers))
        others: list[asyncio.Future[Any]] = [announcer, asyncio.create_task(self._stopping.wait())]
        all_gone = asyncio.gather(*keepers)
        try:
            await asyncio.wait((all_gone, *others), return_when=asyncio.FIRST_COMPLETED)
            if announcer.done():
                announcer.result()  # without this, a failure would look like an endless start
            await asyncio.wait((all_gone, others[-1]), return_when=asyncio.FIRST_COMPLETED)
            if self._stopping.is_set():
                return 0
            self._print("all nodes have stopped")
            return 1
        finally:
            self._stopping.set()
            for job in others:
                job.cancel()
            await self._stop_all()
            await asyncio.gather(all_gone, *web_keepers, *others, return_exceptions=True)

    async def _keep_web(self) -> None:
        """Run `coord web`, and kill the nodes that its dashboard names on a pipe."""
        requests, self._web_pipe = os.pipe()
        loop = asyncio.get_running_loop()
        loop.add_reader(requests, self._kill_named, requests)
        try:
            await self._keep(_WEB)
        finally:
            loop.remove_reader(requests)
            os.close(requests)
            os.close(self._web_pipe)

    def _kill_named(self, requests: int) -> None:
        for name in os.read(requests, 65_536).decode(errors="replace").splitlines():
            if name in self._layout.addresses and name in self._processes:
                _signal(self._processes[name], signal.SIGKILL)

    async def _keep(self, node_id: str) -> None:
        """Run the node, again and again, until all nodes stop or this one ends for good."""
        starts = failed_starts = 0
        while not self._stopping.is_set():
            began = time.monotonic()
            process = self._processes[node_id] = await self._start(node_id)
            if self._stopping.is_set():  # the process did not exist yet when all were told to stop
                _signal(process, signal.SIGTERM)
            self._leash.hold(record_of(process.pid))
            if starts:
                self._print(f"coord dev: restarted {node_id} (process {process.pid})")
            starts += 1
            await self._follow(node_id, process)
            code = await process.wait()
            if self._stopping.is_set():
                return
            soon = time.monotonic() - began < _TOO_SOON_S and code > 0
            failed_starts = failed_starts + 1 if soon else 0
            if not await self._may_start_again(node_id, code, failed_starts):
                return

    async def _may_start_again(self, node_id: str, code: int, failed_starts: int) -> bool:
        how = (
            f"was killed by {signal.Signals(-code).name}"
            if code < 0
            else f"exited with code {code}"
        )
        if code in _ENDS_FOR_GOOD and node_id != _WEB:
            self._print(f"coord dev: {node_id} {_ENDS_FOR_GOOD[code]}; it will not be restarted")
            return False
        if failed_starts >= _MAX_FAILED_STARTS:
            self._print(f"coord dev: {node_id} {how} again; it will not be restarted")
            return False
        wait_s = _RESTART_AFTER_S[min(failed_starts, len(_RESTART_AFTER_S) - 1)]
        self._print(f"coord dev: {node_id} {how}; restarting it in {wait_s:g} s")
        with suppress(TimeoutError):
            async with asyncio.timeout(wait_s):
                await self._stopping.wait()
        return not self._stopping.is_set()

    async def _start(self, node_id: str) -> Process:
        if node_id == _WEB:
            return await self._start_web()
        environment = {k: v for k, v in os.environ.items() if not k.startswith("COORD_")}
        environment |= {
            "COORD_NODE_ID": node_id,
            "COORD_CLUSTER_ID": self._layout.cluster_id,
            "COORD_DATA_DIR": str(self._folder / node_id),
            "COORD_MEMBERS": self._layout.members,
            "COORD_HTTP_LISTEN": self._http_address(node_id),
            "COORD_LOG_LEVEL": self._log_level,
            "PYTHONUNBUFFERED": "1",
            **NO_BOOTSTRAP_WAIT,
        }
        if self._secured is not None:
            settings = self._secured.settings_of(node_id)
            environment |= {f"COORD_{name.upper()}": str(value) for name, value in settings.items()}
        # -P: a file in the working directory must not shadow a module
        return await _spawn([sys.executable, "-P", "-m", "coord.cli", "serve"], environment)

    async def _start_web(self) -> Process:
        before = self._http.web_port
        web.choose_port(self._http)
        if before not in {0, self._http.web_port}:
            self._print(f"coord dev: the dashboard is now at {web.url_of(self._http)}")
        command = web.command(self._http, self._secured.credentials_file if self._secured else None)
        environment = web.environment(self._folder) | {web.CONTROL_VARIABLE: str(self._web_pipe)}
        return await _spawn(command, environment, self._web_pipe)

    def _http_address(self, node_id: str) -> str:
        before = self._http.http_ports.get(node_id)
        node = next(one for one in self._http.nodes if one.node_id == node_id)
        address = self._http.assign_http_port(node)
        if before not in {None, self._http.http_ports[node_id]}:
            self._print(f"coord dev: {node_id} now serves {self._http.metrics_urls[node_id]}")
        return address

    async def _follow(self, node_id: str, process: Process) -> None:
        """Print the node's log until it ends."""
        stream = process.stdout
        assert stream is not None
        while True:
            try:
                line = await stream.readline()
            except ValueError:  # a line beyond the limit: the part that was read is gone
                continue
            if not line:
                return
            self._print(f"{node_id} | {line.decode(errors='replace').rstrip()}")

    async def _announce(self, web_keepers: Sequence[asyncio.Task[None]]) -> None:
        """Wait for a leader and the dashboard, then print how to use the cluster."""
        leader = ""
        access = Access(self._secured.credentials_file if self._secured else None)
        while not leader:
            await asyncio.sleep(_LOOK_EVERY_S)
            for address in self._layout.addresses.values():
                leader = leader or await _leader_seen_by(address, self._layout.cluster_id, access)
        has_web = False
        while not has_web and any(not keeper.done() for keeper in web_keepers):
            await asyncio.sleep(_LOOK_EVERY_S)
            has_web = web.is_listening(self._http)
        nodes = (
            "1 node is running"
            if self._layout.nodes == 1
            else f"{self._layout.nodes} nodes are running"
        )
        pids = ", ".join(f"{name} {self._processes[name].pid}" for name in self._layout.addresses)
        for line in (
            "",
            f"{nodes}, {leader} is the leader. Data: {self._folder}",
            *([f"Dashboard and HTTP API: {web.url_of(self._http)}"] if has_web else []),
            f"Metrics: {' '.join(self._http.metrics_urls.values())}",
            "In another terminal:",
            *self._how_to_use(),
            f"Kill a node to see the others take over; it restarts automatically ({pids}).",
            "Press Ctrl-C to stop the cluster.",
            "",
        ):
            self._print(line)

    def _how_to_use(self) -> list[str]:
        """Return lines that can be pasted one by one."""
        endpoints = ",".join(self._layout.addresses.values())
        variable, value, environment = "COORD_ENDPOINTS", endpoints, {}
        if self._secured is not None:  # the file also says where the nodes are
            variable, value = "COORD_CREDENTIALS", str(self._secured.credentials_file)
            environment = {variable: value}
        where = ("--endpoints", None if environment else endpoints)
        line, demo = partial(command_line, environment=environment), ("--queues", "demo")
        commands = [
            export_line(variable, value),
            line("coord", where, "status"),
            line("coord", where, "task", "submit", ("--queue", "demo"), ("--payload", "hello")),
            line("agentnode exec", where, demo, ("--", True), "cat"),
            line("agentnode run", where, "MODULE", demo, ("--slots", 4)),
        ]
        return [f"  {one}" for one in commands]

    async def _stop_all(self) -> None:
        """Stop all nodes at once. A leader that has no successor left is told not to look for
        one."""
        waits = [asyncio.create_task(process.wait()) for process in self._processes.values()]
        for wait_s in (_HURRY_AFTER_S, _KILL_AFTER_S):
            self._signal_running(self._processes, signal.SIGTERM)
            if waits:
                await asyncio.wait(waits, timeout=wait_s)
        self._signal_running(self._processes, signal.SIGKILL)
        await asyncio.gather(*waits)

    @staticmethod
    def _signal_running(processes: Mapping[str, Process], number: signal.Signals) -> None:
        for process in processes.values():
            _signal(process, number)

    def _print(self, line: str) -> None:
        with suppress(BrokenPipeError):
            self._output.write(line + "\n")
            self._output.flush()


async def _spawn(command: Sequence[str], environment: Mapping[str, str], *pipes: int) -> Process:
    return await asyncio.create_subprocess_exec(
        *command,
        stdin=asyncio.subprocess.DEVNULL,
        stdout=PIPE,
        stderr=STDOUT,
        env=environment,
        limit=_MAX_LINE_BYTES,
        pass_fds=pipes,
        # Ctrl-C in the terminal reaches this process only, which stops the others in order.
        start_new_session=True,
    )


def _signal(process: Process, number: signal.Signals) -> None:
    if process.returncode is None:
        with suppress(ProcessLookupError):
            process.send_signal(number)


async def _leader_seen_by(address: str, cluster_id: str, access: Access) -> str:
    """Return the leader that a node of this cluster knows. It is empty if the node does not answer,
    knows no leader, or belongs to another cluster."""
    async with aio_channel(address, security=access.security) as channel:
        stub: Any = cluster_pb2_grpc.ClusterStub(channel)  # type: ignore[no-untyped-call]
        try:
            request = cluster_pb2.NodeStatusRequest()
            answer = await stub.NodeStatus(request, timeout=1, metadata=access.metadata)
        except grpc.aio.AioRpcError:
            return ""
        return str(answer.leader) if answer.cluster_id == cluster_id else ""
