"""Enforces docs/internals/layers.md: who may import whom, and that the core stays pure."""

from __future__ import annotations

import ast
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from functools import cache
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
PACKAGES = ("coord", "agentnode", "chaos", "bench")

# Any room may import these.
SHARED = (
    "coord.common.advice",
    "coord.common.atomic_files",
    "coord.common.checksum",
    "coord.common.durations",
    "coord.common.error_text",
    "coord.common.escapes",
    "coord.common.exact_json",
    "coord.common.findings",
    "coord.common.fingerprints",
    "coord.common.following_wait",
    "coord.common.gating",
    "coord.common.journal_keys",
    "coord.common.json_counts",
    "coord.common.json_hints",
    "coord.common.request_defaults",
    "coord.common.machine",
    "coord.pb",
    "coord.common.pointers",
    "coord.common.processes",
    "coord.common.records",
    "coord.common.released_messages",
    "coord.common.causes",
    "coord.common.task_options",
    "coord.common.textfiles",
    "coord.common.threads",
)
# Longest prefix wins. A room may import itself, the shared ones, and what is listed.
ROOMS: dict[str, tuple[str, ...]] = {
    "coord": (),
    # The hash chain of the audit log, for nodes and clients.
    "coord.common.audit_chain": (),
    "coord.common.tracing": (),
    "coord.core": ("coord.common.audit_chain",),
    "coord.common.advice": (),
    "coord.common.atomic_files": (),
    "coord.common.checksum": (),
    "coord.common.cron": (),
    "coord.common.findings": (),
    "coord.common.fingerprints": (),
    "coord.common.following_wait": (),
    "coord.common.gating": (),
    "coord.common.histogram": (),
    "coord.common.journal_keys": (),
    "coord.common.json_counts": (),
    "coord.common.json_hints": (),
    "coord.common.request_defaults": (),
    "coord.common.machine": (),
    "coord.common.months": ("coord.common.cron",),
    "coord.pb": (),
    "coord.common.pointers": (),
    "coord.common.processes": (),
    "coord.common.ratelimit": (),
    "coord.common.records": (),
    "coord.common.released_messages": (),
    "coord.common.causes": (),
    "coord.common.task_options": (),
    "coord.common.textfiles": (),
    "coord.common.threads": (),
    "coord.common.durations": (),
    "coord.common.error_text": (),
    "coord.common.escapes": (),
    "coord.common.exact_json": (),
    # Certificates, tokens and passwords.
    "coord.security": (),
    # Makes all gRPC channels, and opens all ports.
    "coord.security.channels": ("coord.embedded", "coord.security"),
    "coord.embedded": (),
    "coord.client.embedded_store": ("coord.client", "coord.embedded", "coord.security"),
    "coord.common.clock": (),
    # Definitions of workflows, and their digest, which nodes make too.
    "coord.workflow": (),
    "coord.node.codec": ("coord.core", "coord.workflow"),
    "coord.storage.wal": (),
    "coord.storage.values": ("coord.storage.wal",),
    "coord.replication": (
        "coord.common.histogram",
        "coord.storage.values",
        "coord.storage.wal",
        "coord.common.ratelimit",
    ),
    # How a node drives the state machine, without gRPC.
    "coord.node.runtime": (
        "coord.core",
        "coord.common.cron",
        "coord.common.histogram",
        "coord.node.codec",
        "coord.common.ratelimit",
        "coord.replication",
        "coord.storage.values",
    ),
    "coord.node.history": (
        "coord.node.codec",
        "coord.core",
        "coord.node.runtime",
        "coord.storage.values",
    ),
    "coord.storage.backup": ("coord.security",),
    "coord.node.recovery": (
        "coord.node.history",
        "coord.storage.backup",
        "coord.node.codec",
        "coord.core",
        "coord.replication",
        "coord.node.runtime",
        "coord.storage.values",
        "coord.storage.wal",
    ),
    "coord.node.metrics": (
        "coord.core",
        "coord.common.histogram",
        "coord.replication",
        "coord.node.rpc",
        "coord.node.runtime",
        "coord.security",
    ),
    "coord.node.rpc": (
        "coord.common.months",
        "coord.common.cron",
        "coord.node.history",
        "coord.common.histogram",
        "coord.storage.values",
        "coord.security.channels",
        "coord.common.clock",
        "coord.core",
        "coord.node.codec",
        "coord.common.ratelimit",
        "coord.replication",
        "coord.node.runtime",
        "coord.security",
        "coord.workflow",
    ),
    # The one place where everything is wired.
    "coord.node": (
        "coord.node.history",
        "coord.common.histogram",
        "coord.node.metrics",
        "coord.storage.backup",
        "coord.storage.values",
        "coord.security.channels",
        "coord.node.codec",
        "coord.core",
        "coord.storage.wal",
        "coord.node.config",
        "coord.common.ratelimit",
        "coord.replication",
        "coord.node.rpc",
        "coord.node.runtime",
        "coord.security",
    ),
    "coord.node.config": ("coord.core", "coord.replication", "coord.security"),
    "coord.node.embedded": (
        "coord.node.codec",
        "coord.core",
        "coord.embedded",
        "coord.node",
        "coord.common.grpc_io",
        "coord.replication",
        "coord.node.rpc",
        "coord.node.runtime",
        "coord.common.terminal",
        "coord.storage.wal",
    ),
    "coord.common.grpc_io": (),
    "coord.node.serve": ("coord.node", "coord.node.config", "coord.node.runtime"),
    "coord.node.join": (
        "coord.security.channels",
        "coord.client",
        "coord.node.config",
        "coord.node.provision",
        "coord.security",
    ),
    "coord.localcluster.dev": (
        "coord.security.channels",
        "coord.localcluster",
        "coord.node.config",
    ),
    # What all commands share at a terminal.
    "coord.common.terminal": (),
    "coord.client": (
        "coord.embedded",
        "coord.common.tracing",
        "coord.storage.backup",
        "coord.common.audit_chain",
        "coord.security.channels",
        "coord.common.clock",
        "coord.security",
        "coord.workflow",
    ),
    # The files of a secured cluster.
    "coord.node.provision": ("coord.replication", "coord.security", "coord.storage.wal"),
    "coord.localcluster": (
        "coord.storage.wal",
        "coord.security.channels",
        "coord.client",
        "coord.node.provision",
        "coord.security",
        "coord.common.terminal",
    ),
    "coord.web": (
        "coord.client",
        "coord.common.clock",
        "coord.common.ratelimit",
        "coord.security",
        "coord.workflow",
    ),
    "coord.web.serve": (
        "coord.client",
        "coord.localcluster",
        "coord.node",
        "coord.node.runtime",
        "coord.security",
        "coord.web",
    ),
    "coord.integrations": (
        "agentnode",
        "coord.client",
        "coord.common.clock",
        "coord.common.ratelimit",
        "coord.security",
        "coord.workflow",
    ),
    "coord.demo": ("agentnode", "coord.client", "coord.localcluster"),
    "coord.cli": (
        "coord.storage.wal",
        "coord.common.cron",
        "coord.common.months",
        "coord.embedded",
        "coord.client.embedded_store",
        "coord.storage.backup",
        "coord.node.recovery",
        "agentnode",
        "chaos",
        "coord.client",
        "coord.demo",
        "coord.integrations",
        "coord.localcluster",
        "coord.node.config",
        "coord.localcluster.dev",
        "coord.common.grpc_io",
        "coord.node.join",
        "coord.node.serve",
        "coord.node.provision",
        "coord.security",
        "coord.common.terminal",
        "coord.web",
        "coord.web.serve",
        "coord.workflow",
    ),
    "agentnode": (
        "coord.embedded",
        "coord.client.embedded_store",
        "coord.common.tracing",
        "coord.common.cron",
        "coord.client",
        "coord.common.clock",
        "coord.common.grpc_io",
        "coord.security",
        "coord.common.terminal",
        "coord.workflow",
    ),
    # For tests of users: the real thing in memory.
    "coord.testing": (
        "coord.common.tracing",
        "agentnode",
        "coord.security.channels",
        "coord.client",
        "coord.common.clock",
        "coord.core",
        "coord.replication",
        "coord.node.rpc",
        "coord.node.runtime",
        "coord.security",
    ),
    "coord.pytest_plugin": ("coord.testing",),
    "chaos": (
        "coord.client",
        "coord.localcluster",
        "coord.common.grpc_io",
        "coord.common.terminal",
        "coord.workflow",
    ),
    "chaos.handlers": ("agentnode", "coord.client"),
    "chaos.nemeses.values": (
        "coord.client",
        "coord.localcluster",
        "coord.storage.values",
        "coord.storage.wal",
    ),
    # Runs in the node's process: `coord serve`'s node, on a disk and clocks that can be hurt.
    "chaos.nodes.replay": ("coord.replication",),
    "chaos.nodes": (
        "chaos.nodes.replay",
        "coord.node.history",
        "coord.storage.wal",
        "coord.node",
        "coord.node.config",
        "coord.node.serve",
    ),
    "chaos.sim": (
        "coord.storage.values",
        "coord.core",
        "coord.node.codec",
        "coord.storage.wal",
        "coord.replication",
        "coord.node.runtime",
    ),
    # What is measured through the client, as its users do it ...
    "bench": (
        "coord.security.channels",
        "coord.client",
        "coord.core",
        "coord.localcluster",
        "coord.common.grpc_io",
        "coord.workflow",
    ),
    "bench.apps": ("agentnode", "coord.client", "coord.integrations"),
    # ... and what is measured in the node's process, or of its parts.
    "bench.bounds": ("coord.core", "coord.node.codec"),
    "bench.counts.shapes": ("coord.testing",),
    "bench.profiling.bytes_per_object": ("coord.core", "coord.storage.values"),
    "bench.profiling.lock_queue": ("agentnode", "coord.testing"),
    "bench.profiling.release_wake": ("coord.client", "coord.localcluster"),
    "bench.profiling.search_stall": ("coord.client", "coord.testing"),
    "bench.profiling.metering": (
        "agentnode",
        "coord.client",
        "coord.integrations",
        "coord.localcluster",
    ),
    "bench.scenarios.concurrency.waiting_copies": (
        "coord.node.codec",
        "coord.core",
        "coord.node.recovery",
        "coord.storage.values",
        "coord.storage.wal",
    ),
    "bench.scenarios.explore": ("agentnode", "coord.testing"),
    "bench.scenarios.recovery": ("coord.storage.backup",),
    "bench.state": (
        "coord.security.channels",
        "coord.localcluster",
        "coord.node",
        "coord.node.config",
        "coord.node.serve",
    ),
    "bench.state.history": ("coord.core", "coord.node.history"),
}
# The folders of a package, from the top down. Each may import only those after it. Modules outside
# the folders count as the lowest, except for the entry points, which may import anything.
FOLDER_ORDER = {
    "coord.core": (
        *("erasure", "events", "idle_queues"),
        *("explain", "conversion", "extensions", "bulk", "search", "deployments", "attachments"),
        *("costs", "mailboxes", "schedules", "run_locks", "boards", "children", "cache"),
        *("workflows", "topics", "waits", "journal", "history", "auth", "tasks"),
        *("blobs", "scheduling", "locks", "kv", "sessions", "backups", "cluster", "base"),
    ),
    "agentnode": (
        "offline",
        "hosting",
        "process",
        "releases",
        "worker",
        "runners",
        "sdk",
        "handler",
        "workspace",
        "replay",
        "ownership",
        "base",
        "interpreter",
    ),
    "agentnode.replay": ("reader", "calls", "strict", "execution", "journal"),
    "coord.replication": ("host", "peers", "raft", "engine", "storage"),
}
ENTRY_POINTS = {
    *("agentnode", "agentnode.__main__", "agentnode.cli", "agentnode.exports"),
    *("coord.core.digest", "coord.core.domains", "coord.core.fences", "coord.core.invariants"),
    *("coord.core.legacy", "coord.core.machine", "coord.core.restore", "coord.core.snapshot"),
    "agentnode.replay.choosing",
    *("coord.core.growth", "coord.core.preconditions", "coord.core.reserves"),
}
# Every domain may import these, although they name the types of domains up to the given one.
JOINING_MODULES = {
    "coord.core.domain": "coord.core.sessions",
    "coord.core.registry": "coord.core.sessions",
    "coord.core.state": "coord.core.tasks",
}
# No gRPC and no messages of the wire: the simulator runs these as they are.
WITHOUT_GRPC = ("coord.core", "coord.storage.wal", "coord.replication", "coord.node.runtime")
# No event loop either: the simulator runs these on a clock of its own.
WITHOUT_LOOP = (
    "coord.core",
    "coord.node.codec",
    "coord.storage.wal",
    "coord.node.runtime.claim_queue",
    "coord.node.runtime.cluster_clock",
    "coord.node.runtime.commit_delays",
    "coord.node.runtime.driver",
    "coord.node.runtime.fair_queue",
    "coord.node.runtime.level_keeper",
    "coord.node.runtime.parts",
    "coord.node.runtime.pending",
    "coord.node.runtime.proposer",
    "coord.node.runtime.scheduler",
    "coord.node.runtime.shares",
    "coord.node.runtime.sliced_calls",
    "coord.node.runtime.state_machine",
    "coord.node.runtime.ticker",
    "coord.node.runtime.timekeeper",
    "chaos.sim",
)
CORE_MAY_IMPORT = {
    "__future__",
    "bisect",
    "collections",
    "contextlib",
    "dataclasses",
    "enum",
    "functools",
    "hashlib",
    "heapq",
    "itertools",
    "json",  # to write facts, and to find where values end (`json_text`)
    "operator",
    "sortedcontainers",
    "struct",
    "types",
    "typing",
    "zlib",  # checksums
}
# The product reaches the engine in one place; the harness also runs it as published.
IMPORTERS = {
    "pysyncobj": {
        "coord.replication.engine.pysyncobj",
        "chaos.sim.nodes.stock",
        "chaos.sim.nodes.stock_files",
        "chaos.stock.node",
    }
}


def module_name(path: Path) -> str:
    parts = path.relative_to(ROOT).with_suffix("").parts
    return ".".join(parts[:-1] if parts[-1] == "__init__" else parts)


@cache
def modules() -> tuple[Path, ...]:
    return tuple(
        sorted(
            path
            for package in PACKAGES
            for path in (ROOT / package).rglob("*.py")
            if path.is_file()
        )
    )


def modules_in(*prefixes: str) -> list[Path]:
    return [path for path in modules() if module_name(path).startswith(prefixes)]


def modules_of(room: str) -> list[Path]:
    return [path for path in modules() if room_of(module_name(path)) == room]


def libraries(path: Path) -> set[str]:
    """The top packages that the file imports from."""
    return {name.split(".")[0] for name in imports(path)}


def offenders(paths: Iterable[Path], wrong: Callable[[Path], object]) -> dict[str, object]:
    """What is wrong, by module. One test looks at all modules: a test for each takes far longer."""
    return {module_name(path): found for path in paths if (found := wrong(path))}


@cache
def known_modules() -> frozenset[str]:
    return frozenset(module_name(path) for path in modules())


@cache
def read_module(path: Path) -> tuple[frozenset[str], frozenset[str]]:
    """What the file imports, and what of gRPC it uses to connect: each file is parsed once."""
    source = path.read_text(encoding="utf-8")
    tree = ast.parse(source)
    used = connects(list(ast.walk(tree))) if any(name in source for name in CONNECTIONS) else ()
    return frozenset(_imports(path, statements(tree))), frozenset(used)


def statements(node: ast.AST) -> Iterator[ast.AST]:
    """Yield all nested statements. This skips expressions, which are most of a syntax tree."""
    for field in ("body", "orelse", "finalbody", "handlers", "cases"):
        for inner in getattr(node, field, ()):
            yield inner
            yield from statements(inner)


def imports(path: Path) -> frozenset[str]:
    """Absolute names of every module that the file imports, wherever in the file it does so."""
    return read_module(path)[0]


def _imports(path: Path, nodes: Iterable[ast.AST]) -> Iterator[str]:
    package = module_name(path).split(".")
    if path.name != "__init__.py":
        package = package[:-1]
    for node in nodes:
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            base = package[: len(package) - node.level + 1] if node.level else []
            source = ".".join([*base, *([node.module] if node.module else [])])
            for alias in node.names:
                module = f"{source}.{alias.name}"
                yield module if module in known_modules() else source


def room_of(name: str) -> str | None:
    """The longest room that holds the module `name`; None for foreign modules."""
    held = [room for room in ROOMS if name == room or name.startswith(room + ".")]
    return max(held, key=len, default=None)


def forbidden(room: str, imported: str) -> bool:
    target = room_of(imported)
    if target is None or target in {room, *SHARED}:
        return False
    if imported == "coord":  # it only refuses an older Python
        return False
    if imported == "coord.common.moved":  # only a table of recorded module names
        return False
    if imported == "coord.core.base.levels":  # only constants
        return False
    family = room.split(".", maxsplit=1)[0]
    if family in {"bench", "chaos"} and target.split(".")[0] == family:
        return False
    return target not in ROOMS[room]


def test_there_is_something_to_check() -> None:
    assert len(modules()) > 20


def test_imports_follow_the_arrows() -> None:
    def wrong(path: Path) -> list[str]:
        room = room_of(module_name(path))
        assert room is not None
        return sorted(name for name in imports(path) if forbidden(room, name))

    assert not offenders(modules(), wrong)


def test_only_nodes_translate_the_sentences_of_a_stored_state() -> None:
    reader = "coord.core.base.legacy_messages"
    users = {module_name(path) for path in modules() if reader in imports(path)}
    assert users
    assert not {one for one in users if not one.startswith(("coord.core.", "coord.node."))}


def depth(package: str, module: str) -> int:
    """Return the position of a module in the order of its package's folders."""
    if module in ENTRY_POINTS and package in (module, module.rpartition(".")[0]):
        return -1
    order, folder = FOLDER_ORDER[package], module.removeprefix(f"{package}.").split(".")[0]
    of_loose_modules = "base" if "base" in order else order[-1]
    return order.index(folder if folder in order else of_loose_modules)


def upward_imports(package: str, module: str, imported: Iterable[str]) -> list[str]:
    within = (name for name in imported if f"{name}.".startswith(f"{package}."))
    highest = depth(package, JOINING_MODULES.get(module, module))
    return sorted(name for name in within if depth(package, name) < highest)


@pytest.mark.parametrize("package", FOLDER_ORDER)
def test_imports_between_folders_run_one_way(package: str) -> None:
    paths, root = modules_in(package), ROOT.joinpath(*package.split("."))
    folders = {path.relative_to(root).parts[0] for path in paths if path.parent != root}
    assert folders == set(FOLDER_ORDER[package])
    assert not offenders(
        paths, lambda path: upward_imports(package, module_name(path), imports(path))
    )


@pytest.mark.parametrize(
    ("package", "lower", "higher"),
    [
        ("agentnode", "agentnode.replay.journal.store", "agentnode.worker.heartbeat"),
        ("agentnode", "agentnode.sdk.agent", "agentnode.hosting.host"),
        ("agentnode", "agentnode.runners.loading", "agentnode.hosting.agent"),
        ("agentnode", "agentnode.errors", "agentnode.replay.journal.call"),
        ("agentnode", "agentnode.process.app", "agentnode"),
        ("coord.core", "coord.core.tasks.tables", "coord.core.boards.store"),
        ("coord.core", "coord.core.explain.task", "coord.core.domains"),
        ("coord.core", "coord.core.state", "coord.core.workflows.state.tables"),
        ("coord.replication", "coord.replication.raft.reads.rounds", "coord.replication.peers.tls"),
        ("coord.replication", "coord.replication.port", "coord.replication.engine.log"),
    ],
)
def test_an_upward_import_is_found(package: str, lower: str, higher: str) -> None:
    assert upward_imports(package, lower, [higher, "asyncio"]) == [higher]
    assert upward_imports(package, higher, [lower, "asyncio"]) == []


@pytest.mark.parametrize(
    "source",
    [
        "if TYPE_CHECKING:\n    from coord.core.boards.store import Board",
        "def late():\n    import coord.core.boards.store",
        "from ..boards import store",
    ],
)
def test_a_hidden_upward_import_is_found(source: str) -> None:
    path = ROOT / "coord/core/tasks/tables.py"
    imported = _imports(path, statements(ast.parse(source)))
    assert upward_imports("coord.core", module_name(path), imported) == ["coord.core.boards.store"]


def test_what_the_simulator_runs_knows_no_grpc() -> None:
    grpc = {"grpc", "google", "grpc_health", "grpc_reflection", "grpc_status"}
    assert not offenders(modules_in(*WITHOUT_GRPC), lambda path: libraries(path) & grpc)


def test_what_the_simulator_runs_needs_no_event_loop() -> None:
    loops = {"asyncio", "uvloop", "threading"}
    assert not offenders(modules_in(*WITHOUT_LOOP), lambda path: libraries(path) & loops)


def circles(arrows: Mapping[str, Iterable[str]]) -> list[list[str]]:
    """Sets of modules that import each other, also by way of others (Tarjan, 1972)."""
    index: dict[str, int] = {}
    low: dict[str, int] = {}
    stack: list[str] = []
    found: list[list[str]] = []

    def visit(name: str) -> None:
        index[name] = low[name] = len(index)
        stack.append(name)
        for target in arrows[name]:
            if target not in index:
                visit(target)
                low[name] = min(low[name], low[target])
            elif target in stack:
                low[name] = min(low[name], index[target])
        if low[name] == index[name]:
            at = stack.index(name)
            if len(stack) - at > 1:
                found.append(sorted(stack[at:]))
            del stack[at:]

    for name in arrows:
        if name not in index:
            visit(name)
    return found


def test_no_modules_import_each_other() -> None:
    arrows = {
        module_name(path): sorted({name for name in imports(path) if name in known_modules()})
        for path in modules()
    }
    assert circles(arrows) == []


def test_a_circle_is_found() -> None:
    assert circles({"a": ["b"], "b": ["c"], "c": ["b"], "d": ["a"]}) == [["b", "c"]]


def test_core_is_pure() -> None:
    def impure(path: Path) -> set[str]:
        foreign = {name.split(".")[0] for name in imports(path) if room_of(name) is None}
        return foreign - CORE_MAY_IMPORT

    assert not offenders(modules_of("coord.core"), impure)


def test_foreign_engines_are_imported_where_they_may_be() -> None:
    for library, importers in IMPORTERS.items():
        found = offenders(modules(), lambda path, library=library: library in libraries(path))  # type: ignore[misc]
        assert found.keys() <= importers


CONNECTIONS = {"insecure_channel", "secure_channel", "add_insecure_port", "add_secure_port"}


def connects(nodes: Collection[ast.AST]) -> set[str]:
    """What the nodes of a syntax tree use of gRPC to connect or to listen."""
    used = {node.attr for node in nodes if isinstance(node, ast.Attribute)}
    used |= {
        alias.name for node in nodes if isinstance(node, ast.ImportFrom) for alias in node.names
    }
    return used & CONNECTIONS


def test_only_one_module_connects_and_listens() -> None:
    found = offenders(modules(), lambda path: read_module(path)[1])
    assert found.keys() <= {"coord.security.channels"}, "use coord.security.channels"


@pytest.mark.parametrize(
    ("source", "used"),
    [
        ("import grpc\ngrpc.aio.insecure_channel('a:1')", {"insecure_channel"}),
        ("from grpc.aio import secure_channel as c\nc('a:1')", {"secure_channel"}),
    ],
)
def test_a_connection_made_elsewhere_is_found(source: str, used: set[str]) -> None:
    assert connects(list(ast.walk(ast.parse(source)))) == used


def test_nothing_pickles() -> None:
    banned = {"pickle", "cPickle", "dill", "cloudpickle", "marshal", "shelve"}
    assert not offenders(modules(), lambda path: libraries(path) & banned)


def test_the_harness_knows_its_nodes_by_their_control_files_only() -> None:
    def inside(path: Path) -> set[str]:
        nodes = {name for name in imports(path) if room_of(name) == "chaos.nodes"}
        return nodes - {"chaos.nodes.control"}

    assert not offenders(modules_of("chaos"), inside)


def test_the_check_can_fail() -> None:
    assert forbidden("coord.core", "coord.node.codec.envelope")
    assert forbidden("coord.client", "coord.core.batch")
    assert forbidden("agentnode", "coord.node.node")
    assert forbidden("chaos", "coord.node.node")
    assert forbidden("chaos.nodes", "coord.replication.port")
    assert not forbidden("agentnode", "coord.client.types")
    assert not forbidden("coord.node.codec", "coord.pb.task_pb2")


MAX_MODULES = 25


def crowded_packages(paths: Iterable[Path]) -> dict[Path, int]:
    """Return the packages without subfolders that have too many modules, and their counts."""
    paths = list(paths)
    counts = Counter(path.parent for path in paths if path.name != "__init__.py")
    divided = {path.parent.parent for path in paths}
    return {
        one: count for one, count in counts.items() if count > MAX_MODULES and one not in divided
    }


def test_large_packages_have_subfolders() -> None:
    exempt = modules_in("coord.pb")
    assert not crowded_packages(set(modules()).difference(exempt))


def test_a_crowded_package_is_found() -> None:
    full = [Path("a/__init__.py"), *(Path(f"a/m{number}.py") for number in range(MAX_MODULES))]
    assert not crowded_packages(full)
    assert crowded_packages([*full, Path("a/extra.py")]) == {Path("a"): MAX_MODULES + 1}
    assert not crowded_packages([*full, Path("a/extra.py"), Path("a/b/__init__.py")])
