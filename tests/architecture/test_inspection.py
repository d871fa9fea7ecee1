"""In the SDK, only `agentnode.interpreter` depends on the internals of Python or of a library.

The check reads syntax, not types. It takes a private attribute for a library's if it belongs to an
imported name, or if neither the SDK nor the client defines one with that name."""

import ast
import re
from functools import cache

import pytest

from tests.architecture.test_import_arrows import imports, module_name, modules_in, offenders

OURS = ("agentnode", "coord")
# The default rules are frozen, together with their inspection.
EXEMPT = ("agentnode.interpreter", "agentnode.replay.default")
INTERNALS = re.compile(
    r"f_(back|builtins|code|globals|lasti|lineno|locals|trace)|tb_frame|(co|cr|gi|ag)_[a-z_]+"
    r"|__(closure|code|globals)__|cell_contents|currentframe|getclosurevars|get\w+locals"
    r"|get(inner|outer)frames|(walk|extract|get)_stack|walk_tb|set(trace|profile)"
)
RESERVED = re.compile(r"(dis|ctypes)(\..+)?|ast\.parse|inspect\.(stack|trace)")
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
}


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


def violations(source):
    nodes = list(ast.walk(ast.parse(source)))
    libraries = library_names(nodes)
    found = [path for path in libraries.values() if is_internal(*path.rpartition(".")[::2])]
    for owner, name, is_changed in accesses(nodes):
        root = owner
        while isinstance(root, ast.Attribute):
            root = root.value
        library = libraries.get(getattr(root, "id", None), "")
        if is_internal(library, name) or (is_changed and (library or name == "__class__")):
            found.append(f"line {owner.lineno}: {ast.unparse(owner)}.{name}")
    return found


def is_internal(library, name):
    if PRIVATE.fullmatch(name):
        return name not in PUBLIC and (library or name not in own_private_names())
    return INTERNALS.fullmatch(name) or RESERVED.fullmatch(f"{library}.{name}".lstrip("."))


def test_only_the_interpreter_package_inspects_or_patches():
    paths = [one for one in modules_in("agentnode") if not module_name(one).startswith(EXEMPT)]
    assert len(paths) > 100
    assert not offenders(paths, lambda path: violations(path.read_text("utf-8")))


def test_the_interpreter_package_imports_nothing_else_of_ours():
    imported = {one for path in modules_in("agentnode.interpreter") for one in imports(path)}
    packages = {".".join(one.split(".")[:2]) for one in imported if one.startswith(OURS)}
    assert packages == {"agentnode.interpreter"}


def test_every_hook_is_known():
    found = offenders(
        modules_in("agentnode"), lambda path: {*HOOKS.findall(path.read_text("utf-8"))}
    )
    assert found == LISTED_HOOKS, "describe the change in docs/reference/process-changes.md"


@pytest.mark.parametrize(
    "source",
    [
        "import sys; sys._getframe(1)",
        "from sys import _getframe as here",
        "from inspect import currentframe",
        "import inspect as i; i.stack()",
        "import dis",
        "from dis import get_instructions",
        "import ast; ast.parse(text)",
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
