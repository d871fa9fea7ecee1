"""Files that users supply are read through `coord.common.textfiles`, and in no other way."""

from __future__ import annotations

import ast
import re

import pytest

from tests.architecture.test_import_arrows import module_name, modules_in

# Modules, or whole packages, that read something other than a user's file.
EXEMPT = {
    "agentnode.base.identity": "a pipe from the parent process",
    "agentnode.hosting.predecessors": "/proc",
    "agentnode.offline.in_release": "an error from its subprocess",
    "agentnode.offline.release_main": "a request from the parent process",
    "agentnode.releases": "copies source byte for byte, and reads its own files",
    "agentnode.replay.journal.source": "hashes a module that Python has loaded",
    "agentnode.worker.load.meter": "/proc and /sys",
    "agentnode.worker.subprocesses": "/proc",
    "agentnode.workspace.open_files": "/proc",
    "agentnode.workspace.relocating": "files of a workspace, byte for byte",
    "agentnode.workspace.stored_secrets": "files of a workspace, byte for byte",
    "chaos.about": "/proc",
    "chaos.handlers.transfers": "its own ledger",
    "chaos.histories.lateness": "/proc",
    "coord.embedded.directory": "opens a directory and a lock, and reads neither",
    "coord.embedded.repository": "the files in which git records a worktree",
    "coord.embedded.sockets": "opens a directory",
    "coord.embedded.spawning": "the script that Python is running, up to a limit",
    "coord.storage.values.sqlite": "syncs a database, and reads nothing",
    "chaos.nemeses.disks": "a node's logs and WAL",
    "chaos.nodes.control": "its own control files",
    "chaos.report.html": "logs",
    "chaos.run.matrix": "its own results",
    "chaos.run.testbed": "logs",
    "chaos.stock.node": "a configuration that the harness writes",
    "chaos.testbed": "logs and devices",
    "chaos.workloads.journal": "what its handlers write",
    "chaos.workloads.scripts": "what its handlers write",
    "coord.node.backup_sites": "the system's machine ID",
    "coord.storage.backup.directory": "backups, which are binary and streamed",
    "coord.web.dashboard.rendering": "its own static files",
    "coord.cli.install_source": "coord's own pyproject.toml and installation record",
    "coord.cli.new": "templates in the package",
    "coord.client.files.scanning": "/proc",
    "coord.common.cron": "the zone files of the tzdata package",
    "coord.demo": "the standard library, and its own report",
    "coord.integrations.dask.plugin": "the error message of its own worker",
    "coord.integrations.pydantic_ai.workspace": "an agent's workspace, byte for byte",
    "coord.storage.wal": "the data directory",
    "coord.localcluster": "its own state, logs and /proc",
    "coord.node.wiping": "its own marker",
    "coord.localcluster.dev": "its own layout",
    "coord.common.machine": "/proc and /sys",
    "coord.common.processes": "/proc",
    "coord.security.credentials": "checks the mode of the open file, then passes it to the reader",
    "coord.security.release_key": "syncs a directory, and reads nothing",
    "coord.security.key_pairs": "OpenSSL accepts only paths",
    "coord.common.textfiles": "the reader",
    "coord.workflow.sandbox": "a pipe from the parent process, and /proc",
}
SUSPECT = re.compile(
    r"\.read_(text|bytes)|open\(|stdin|tomllib|fileinput|load_cert_|cafile|typer\.File"
)


def reads_in(source: str) -> list[str]:
    """Return the expressions in a source text that read a file directly."""
    nodes = ast.walk(ast.parse(source)) if SUSPECT.search(source) else ()
    return [ast.unparse(node) for node in nodes if _reads(node)]


def _dotted(node: ast.AST) -> str:
    """Return a name such as `sys.stdin`, with `?` for other expressions. `ast.unparse` is slow."""
    if isinstance(node, ast.Attribute):
        return f"{_dotted(node.value)}.{node.attr}"
    return node.id if isinstance(node, ast.Name) else "?"


def _reads(node: ast.AST) -> bool:
    if isinstance(node, ast.Attribute):
        owner = _dotted(node.value)
        return (
            (node.attr in {"read_text", "read_bytes"} and owner != "textfiles")
            or (owner == "sys.stdin" and node.attr != "isatty")
            or node.attr in {"load_cert_chain", "FileText", "FileBinaryRead"}
            or owner in {"tomllib", "fileinput"}
        )
    if isinstance(node, ast.For | ast.comprehension):
        return _dotted(node.iter) == "sys.stdin"
    return isinstance(node, ast.Call) and _call_reads(node)


def _call_reads(call: ast.Call) -> bool:
    name, keywords = _dotted(call.func), {one.arg for one in call.keywords}
    values = [*call.args, *[one.value for one in call.keywords]]
    if "cafile" in keywords or "sys.stdin" in map(_dotted, call.args):
        return True
    modes = [str(one.value) for one in values if isinstance(one, ast.Constant)]
    modes = [one for one in modes if re.fullmatch("[rwax][bt+]*", one)]
    if name == "os.open":
        return "O_RDONLY" in ast.unparse(call) and "O_DIRECTORY" not in ast.unparse(call)
    is_open = name in {"open", "io.open", "os.fdopen", "codecs.open"} or (
        name.endswith(".open") and bool(modes or "encoding" in keywords or not values)
    )
    return is_open and (not modes or modes[0].startswith("r"))


def test_only_the_reader_reads_files() -> None:
    found = {
        name: reads
        for path in modules_in("coord", "agentnode", "chaos")
        if not any(f"{module_name(path)}.".startswith(f"{one}.") for one in EXEMPT)
        for name, reads in [(module_name(path), reads_in(path.read_text(encoding="utf-8")))]
        if reads
    }
    assert not found, (
        "use coord.common.textfiles or, if no user supplies the file, add it to EXEMPT"
    )


@pytest.mark.parametrize(
    "source",
    [
        "path.read_text()",
        "run(path.read_bytes)",
        "open(name)",
        "open(name, 'rb')",
        "path.open()",
        "path.open(encoding='utf-8')",
        "os.open(name, os.O_RDONLY)",
        "sys.stdin.buffer.read()",
        "json.load(sys.stdin)",
        "for line in sys.stdin: pass",
        "tomllib.loads(text)",
        "context.load_cert_chain(a, b)",
        "ssl.create_default_context(cafile=name)",
    ],
)
def test_a_direct_read_is_found(source: str) -> None:
    assert reads_in(source)


def test_writes_and_the_reader_are_allowed() -> None:
    assert not reads_in("open(a, 'w'); b.open('a'); textfiles.read_text(c); sys.stdin.isatty()")
