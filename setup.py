"""Builds the compiled core, when it is asked for: COORD_COMPILE=1 pip install .

All else about the package is in pyproject.toml. The core (coord/core) is pure Python and runs as it
is; mypyc makes extension modules of the very same files. That needs a C compiler and Python's
headers.
"""

from __future__ import annotations

import os
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from setuptools import Extension, setup
from setuptools.command.build_ext import build_ext

REQUIRES = ["mypy[mypyc]>=1.14", "sortedcontainers>=2.4"]
CORE = Path("coord") / "core"


def extensions() -> list[Extension]:
    """The modules of the core. pip asks first what building needs: then there is no mypyc yet."""
    try:
        from mypyc.build import mypycify
    except ImportError:
        if "egg_info" in sys.argv:
            return []
        raise
    sources = sorted(str(path) for path in CORE.rglob("*.py") if path.name != "__init__.py")
    # One C file for each module: a single one of 38 MB takes the compiler a third longer.
    built: list[Extension] = mypycify(
        sources, opt_level="2", debug_level="0", multi_file=True, group_name="coord_core"
    )
    return built


class ParallelBuild(build_ext):
    """Compile the C files of one extension on all cores. setuptools only runs whole extensions side
    by side, and the core is a single one."""

    def build_extensions(self) -> None:
        compile_files = self.compiler.compile

        def in_parallel(sources: list[str], **options: Any) -> list[str]:
            with ThreadPoolExecutor(os.cpu_count()) as pool:
                return list(pool.map(lambda one: compile_files([one], **options)[0], sources))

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
