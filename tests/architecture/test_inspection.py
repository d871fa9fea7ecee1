"""Only the modules on a closed list inspect or patch Python or a library.

The check reads syntax, not types. It takes a private attribute for a library's if it belongs to an
imported name, or if neither the SDK nor the client defines one with that name. For the
private attributes that `coord` reads, see tests/adapters/test_private_apis.py."""

import ast
import re
from functools import cache

import pytest

from tests.architecture.test_import_arrows import imports, module_name, modules_in

OURS = ("agentnode", "coord")
# By package. Prefer a public hook to a new entry, which also needs a description in
# docs/reference/process-changes.md, and a check in agentnode/interpreter/hooks.py.
INSPECTING = {
    "agentnode.interpreter": (
        "coroutines debuggers functions gemini_chats hooks internals patches references source"
        " stack tasks threads timers tracebacks"
    ),
    "agentnode.replay.reader": "hints",  # it computes a hint of legacy journals
    "agentnode.replay.strict": "application changes shared_objects",
    "agentnode.base": "work.loops",
    "coord.client": "serializer.annotations",
    "coord.common.processes": "guard table tree",
    "coord.integrations": "model_calls.errors shutdown",
    "coord.integrations.langgraph": "answers checkpoints fingerprint local_shell nodes serializer",
    "coord.integrations.pydantic_ai": "arguments decisions threads",
    "coord.testing": "lives virtual_time",
    "coord.testing.exploring": "exposure places report search trial",
    "coord": "common.records security.channels workflow.builder",
}
LISTED = {f"{package}.{one}" for package, names in INSPECTING.items() for one in names.split()}
# These run in processes of their own, not in an application's.
PROGRAMS = ("coord.cli.", "coord.core.", "coord.demo.", "coord.node.", "coord.replication.")
INTERNALS = re.compile(
    r"f_(back|builtins|code|globals|lasti|lineno|locals|trace)|tb_frame|(co|cr|gi|ag)_[a-z_]+"
    r"|__(closure|code|globals)__|cell_contents|currentframe|getclosurevars|get\w+locals"
    r"|get(inner|outer)frames|(walk|extract|get)_stack|walk_tb|set(trace|profile)\w*"
    r"|get_(referents|referrers|objects)|getrefcount"
)
RESERVED = re.compile(r"(dis|ctypes)(\..+)?|inspect\.(stack|trace)|sys\.monitoring")
# With these, a module could do the same to any object.
HELPERS = {"private", "wrap_methods"}
SPECIAL = ("__bases__", "__class__", "__getattribute__", "__setattr__")
PRIVATE = re.compile(r"_[a-zA-Z]\w*")
# Public in spite of the underscore: named tuples, enums, `os._exit`, and an export of asyncio.
PUBLIC = {
    *("_asdict", "_field_defaults", "_fields", "_make", "_replace"),
    *("_missing_", "_value_", "_exit", "_get_running_loop"),
}
# Python's own extension points need no inspection, but they affect the user's process.
HOOKS = re.compile(r"\b(addaudithook|meta_path|register_at_fork|set_task_factory|setrlimit)\b")
LISTED_HOOKS = {
    "agentnode.interpreter.patches": {"meta_path"},
    "agentnode.releases.main": {"addaudithook", "meta_path"},
    "agentnode.replay.execution.branches": {"set_task_factory"},
    "agentnode.runners.forks": {"register_at_fork"},
    "agentnode.runners.sentinels": {"register_at_fork"},
    "agentnode.worker.subprocesses": {"setrlimit"},
    "agentnode.workspace.access": {"addaudithook", "register_at_fork"},
    "coord.client.embedded_store": {"register_at_fork"},
    "coord.client.transport.forks": {"register_at_fork"},
    "coord.common.processes.file_limit": {"setrlimit"},
    "coord.common.processes.guard": {"setrlimit"},
    "coord.embedded.owners": {"register_at_fork"},
    "coord.testing.lives": {"set_task_factory"},
    "coord.workflow.sandbox": {"setrlimit"},
}


def sources():
    paths = [one for one in modules_in(*OURS) if not module_name(one).startswith(PROGRAMS)]
    return {module_name(one): one.read_text("utf-8") for one in paths if "_pb2" not in one.name}


@cache
def own_private_names():
    definition = re.compile(
        r'(?:def |class |self\.|__slots__ = \(")(_\w+)|\n +(_[a-zA-Z]\w*)(?::| =)'
    )
    texts = (path.read_text("utf-8") for path in modules_in("agentnode", "coord.client"))
    return {"".join(found) for text in texts for found in definition.findall(text)}


def library_names(nodes):
    """Map each name that is imported from a library to its dotted path."""
    found = {}
    for node in nodes:
        if isinstance(node, ast.Import | ast.ImportFrom):
            prefix = f"{node.module}." if isinstance(node, ast.ImportFrom) else ""
            for one in node.names:
                name = one.name if one.asname else one.name.partition(".")[0]
                found[one.asname or name] = prefix + name
    return {name: path for name, path in found.items() if not path.startswith(OURS)}


def accesses(nodes):
    """Yield the owner and the name of each attribute that is used, and whether it is changed."""
    for node in nodes:
        match node:
            case ast.Attribute(owner, name, context) | ast.Subscript(
                ast.Call(ast.Name("vars"), [owner]), ast.Constant(str(name)), context
            ):
                yield owner, name, not isinstance(context, ast.Load)
            case ast.Call(
                ast.Name("getattr" | "hasattr" | "setattr" | "delattr" as how), [owner, name, *_]
            ):
                yield (
                    owner,
                    ast.unparse(name).strip("'") if isinstance(name, ast.Constant) else "*",
                    how in ("setattr", "delattr"),
                )


def violations(source, *, is_sdk=True):
    nodes = list(ast.walk(ast.parse(source)))
    libraries = library_names(nodes)
    found = [path for path in libraries.values() if is_internal(*path.rpartition(".")[::2])]
    found += [path for path in libraries.values() if re.search(r"\._[a-z]", path)]
    found += [one.name for one in nodes if isinstance(one, ast.alias) and one.name in HELPERS]
    for owner, name, is_changed in accesses(nodes):
        root = owner
        while isinstance(root, ast.Attribute):
            root = root.value
        library = libraries.get(getattr(root, "id", None), "")
        if not (is_sdk or library) and PRIVATE.fullmatch(name):
            continue
        if is_internal(library, name) or (is_changed and (library or name in SPECIAL)):
            found.append(f"line {owner.lineno}: {ast.unparse(owner)}.{name}")
    return found


def is_internal(library, name):
    if PRIVATE.fullmatch(name):
        return name not in PUBLIC and (library or name not in own_private_names())
    return INTERNALS.fullmatch(name) or RESERVED.fullmatch(f"{library}.{name}".lstrip("."))


def unexpected(texts):
    """Return the uses in modules that are not listed, and the listed modules without any."""
    found = {
        name: violations(text, is_sdk=name.startswith("agentnode")) for name, text in texts.items()
    }
    return {name: uses for name, uses in found.items() if bool(uses) != (name in LISTED)}


def test_exactly_the_listed_modules_inspect_or_patch():
    texts = sources()
    assert not LISTED - texts.keys()
    assert unexpected(texts) == {}


@pytest.mark.parametrize(
    "name", ["agentnode.interpreter.new", "agentnode.replay.reader.new", "coord.integrations.sse"]
)
def test_no_package_is_exempt(name):
    found = unexpected({name: "import gc; gc.get_referents(value)"})
    assert found == {name: ["line 1: gc.get_referents"]}


def test_the_interpreter_package_imports_nothing_else_of_ours():
    imported = {one for path in modules_in("agentnode.interpreter") for one in imports(path)}
    packages = {".".join(one.split(".")[:2]) for one in imported if one.startswith(OURS)}
    assert packages == {"agentnode.interpreter"}


def test_every_hook_is_known():
    found = {name: {*used} for name, text in sources().items() if (used := HOOKS.findall(text))}
    assert found == LISTED_HOOKS, "describe the change in docs/reference/process-changes.md"


@pytest.mark.parametrize(
    "source",
    [
        "import sys; sys._getframe(1)",
        "from sys import _getframe as here",
        "from inspect import currentframe",
        "import inspect as i; i.stack()",
        "from gc import get_referents as parts",
        "import gc as heap; heap.get_objects()",
        "import sys; sys.getrefcount(value)",
        "from httpx._client import Client",
        "from agentnode.interpreter.internals import private",
        "kind.__getattribute__ = read",
        "import dis",
        "from dis import get_instructions",
        "frame.f_back",
        "error.__traceback__.tb_frame",
        "function.__closure__",
        "code.co_consts",
        "getattr(work, 'cr_frame', None)",
        "task._fut_waiter",
        "getattr(task, '_log_traceback', False)",
        "import asyncio; asyncio.Handle._run",
        "import random; vars(random)['_inst']",
        "import threading; threading.Thread.start = start",
        "from threading import Thread; setattr(Thread, name, start)",
        "future.__class__ = Watched",
    ],
)
def test_a_planted_violation_is_found(source):
    assert violations(source)


def test_our_own_and_public_attributes_are_allowed():
    assert not violations("import os; ctx._run.name = call._replace(key=os.sep); os._exit(0)")
