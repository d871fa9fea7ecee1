"""Adds the .proto files to the wheel. The rest of the package is declared in pyproject.toml."""

import shutil
import sys
from pathlib import Path

from setuptools import setup
from setuptools.command.build_py import build_py

# Given an extra, an old pip tries every version of every dependency before it reports this.
if sys.version_info < (3, 15):  # noqa: UP036
    sys.exit(f"coord needs Python 3.15 or newer, but this is Python {sys.version.split()[0]}")


class BuildWithProtos(build_py):
    """Copies proto/ to coord/proto/, because package data must be inside a package."""

    def run(self) -> None:
        super().run()
        if Path("proto").is_dir():  # a user's container build may copy only the packages
            target = Path(self.build_lib, "coord", "proto")
            shutil.copytree("proto", target, dirs_exist_ok=True)


setup(cmdclass={"build_py": BuildWithProtos})
