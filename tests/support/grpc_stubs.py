"""The workers of examples/plain_grpc, and Python stubs as a user generates them from proto/."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from pathlib import Path

from scripts.lib.gen_proto import PROTO, ROOT

EXAMPLE = ROOT / "examples" / "plain_grpc"


def protoc(*arguments: str) -> None:
    """Run the compiler of grpcio-tools on all of proto/."""
    files = map(str, sorted(PROTO.rglob("*.proto")))
    command = [sys.executable, "-m", "grpc_tools.protoc", f"-I{PROTO}", *arguments, *files]
    subprocess.run(command, check=True)


def worker_environment(folder: Path) -> dict[str, str]:
    """Generate stubs into a folder. Return the variables with which a Python script imports them
    as `coord.v1`, and the example as `worker`. The script cannot import the product's `coord`."""
    protoc(f"--python_out={folder}", f"--grpc_python_out={folder}")
    (folder / "coord" / "__init__.py").touch()
    return {"PYTHONPATH": f"{folder}{os.pathsep}{EXAMPLE}"}


def copy_example(root: Path, node_modules: Path) -> Path:
    """Copy the example as it is after `npm install` in a clone at `root`. Return its folder."""
    folder = root / EXAMPLE.relative_to(ROOT)
    shutil.copytree(EXAMPLE, folder, ignore=shutil.ignore_patterns("node_modules", "__pycache__"))
    (folder / "node_modules").symlink_to(node_modules)
    (root / "proto").symlink_to(PROTO)
    return folder
