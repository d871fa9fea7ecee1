"""Builds the compiled core, when it is asked for: COORD_COMPILE=1 pip install .

All else about the package is in pyproject.toml. The core (coord/core) is pure Python and runs as it
is; mypyc makes extension modules of the same files, and of the busiest ones of the codec. That
needs a C compiler and Python's headers.
"""

from __future__ import annotations

import ast
import os
import re
import shutil
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from setuptools import Extension, setup
from setuptools.command.build_ext import build_ext

REQUIRES = ["mypy[mypyc]>=1.14", "sortedcontainers>=2.4", "types-protobuf>=5.29"]
CORE = Path("coord") / "core"
CODEC = ("envelope", "lookup", "shape", "tasks/specs", "tasks/commands")  # used by every task
COPY = Path("build") / "sources"
STANDARD_IMPORTS = "from dataclasses import dataclass; from typing import NamedTuple"
MODULES_PER_UNIT = 12
RECORD = "dataclass(slots=True)"


def with_constructors(source: str) -> str:
    """Return a module with the constructors of its data classes written out.

    mypyc leaves them to `dataclasses`, whose interpreted code is five times slower with a compiled
    class than with a plain one. Each takes the empty line behind its class: line numbers stay."""
    lines = [*source.split("\n"), ""]
    for node in ast.parse(source).body:
        if not isinstance(node, ast.ClassDef) or node.bases:
            continue
        fields = [one for one in node.body if isinstance(one, ast.AnnAssign)]
        is_record = [ast.unparse(one) for one in node.decorator_list] == [RECORD]
        is_plain = not any(word in ast.unparse(node) for word in ("init__", "ClassVar", "kw_only"))
        if is_record and is_plain and fields and node.end_lineno:
            lines[node.decorator_list[0].lineno - 1] = "@dataclass(slots=True, init=False)"
            lines[node.end_lineno] = constructor(fields)
    return "\n".join(lines)


def constructor(fields: list[ast.AnnAssign]) -> str:
    """Return the `__init__` that `dataclasses` would make for these fields, in one line."""
    parameters, body = ["self"], []
    for one in fields:
        name, kind = ast.unparse(one.target), ast.unparse(one.annotation)
        options = {} if one.value is None else {"default": ast.unparse(one.value)}
        if isinstance(one.value, ast.Call) and ast.unparse(one.value.func) == "field":
            options = {str(each.arg): ast.unparse(each.value) for each in one.value.keywords}
        default, factory, value = options.get("default"), options.get("default_factory"), name
        if options.get("init") == "False":
            value = default or f"({factory})()"
        elif factory:
            parameters.append(f"{name}: {kind} | None = None")
            value = f"({factory})() if {name} is None else {name}"
        else:
            parameters.append(f"{name}: {kind} = {default}" if default else f"{name}: {kind}")
        body.append(f"self.{name} = {value}")
    return f"    def __init__({', '.join(parameters)}) -> None: {'; '.join(body)}"


def extensions() -> list[Extension]:
    """The modules of the core. pip asks first what building needs: then there is no mypyc yet."""
    try:
        from mypyc.build import mypycify
    except ImportError:
        if "egg_info" in sys.argv:
            return []
        raise
    shutil.rmtree(COPY, ignore_errors=True)
    shutil.copytree("coord", COPY / "coord", ignore=shutil.ignore_patterns("*.so", "__pycache__"))
    paths = sorted(path for path in (COPY / CORE).rglob("*.py") if path.name != "__init__.py")
    paths += [COPY / "coord" / "node" / "codec" / f"{name}.py" for name in CODEC]
    for path in paths:
        source = path.read_text(encoding="utf-8")
        # mypyc supports only the standard data classes and named tuples.
        source = re.sub(r"(?m)^from coord\.common\.records import .*", STANDARD_IMPORTS, source)
        path.write_text(with_constructors(source), encoding="utf-8")
    # The packages that other modules need are not installed while this is built.
    sources = ["--follow-imports=silent", *map(str, paths)]
    # The generated code mostly calls Python's C API, and level 2 would double the build time.
    built: list[Extension] = mypycify(
        sources, opt_level="1", debug_level="0", multi_file=True, group_name="coord_core"
    )
    for one in built:  # a compiler's warning about generated code must not fail an install
        one.extra_compile_args = [flag for flag in one.extra_compile_args if flag != "-Werror"]
    return built


def in_units(sources: list[str]) -> list[str]:
    """Group the modules' C files, so that their large shared header is parsed once per group."""
    modules = [one for one in sources if Path(one).name.startswith("__native_coord___")]
    units = [one for one in sources if one not in modules]
    for start in range(0, len(modules), MODULES_PER_UNIT):
        group = [Path(one) for one in modules[start : start + MODULES_PER_UNIT]]
        unit = group[0].with_name(f"unit_{start}.c")
        unit.write_text("".join(f'#include "{one.name}"\n' for one in group), encoding="utf-8")
        units.append(str(unit))
    return units


class ParallelBuild(build_ext):
    """Compile the C files of one extension on all cores. setuptools only runs whole extensions side
    by side, and the core is a single one."""

    def build_extensions(self) -> None:
        compile_files = self.compiler.compile

        def in_parallel(sources: list[str], **options: Any) -> list[str]:
            units = in_units(sources)
            with ThreadPoolExecutor(os.cpu_count()) as pool:
                return list(pool.map(lambda one: compile_files([one], **options)[0], units))

        self.compiler.compile = in_parallel
        super().build_extensions()


def wanted() -> dict[str, Any]:
    if os.environ.get("COORD_COMPILE") != "1":
        return {}
    return {
        "setup_requires": REQUIRES,
        "ext_modules": extensions(),
        "cmdclass": {"build_ext": ParallelBuild},
    }


if __name__ == "__main__":
    setup(**wanted())
