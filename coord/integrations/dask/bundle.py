"""An application's files, packed for other machines."""

from __future__ import annotations

import io
import os
import subprocess
import sys
import tempfile
import zipfile
from collections.abc import Iterator, Mapping, Sequence
from json import loads
from pathlib import Path
from typing import Final, NamedTuple

_MAX_BYTES: Final = 64 << 20
_INSPECT: Final = """
import json, os, sys
from agentnode.errors import LoadError
from agentnode.runners.loading import load_registry
answer = os.fdopen(os.dup(1), "w")
os.dup2(2, 1)
try:
    registry = load_registry(sys.argv[1])
except LoadError as error:
    sys.exit(str(error))
print(json.dumps([list(registry.queues), bool(registry.subscribers)]), file=answer, flush=True)
os._exit(0)
"""


class DeployError(Exception):
    """An application cannot be shipped, or its workers cannot start."""


class Bundle(NamedTuple):
    """A ZIP archive, and the argument of `agentnode run` in the folder that it is unpacked to."""

    reference: str
    archive: bytes

    def unpack(self, folder: str) -> None:
        """Write the files into an existing folder."""
        with zipfile.ZipFile(io.BytesIO(self.archive)) as archive:
            archive.extractall(folder)

    def inspect(self, env: Mapping[str, str]) -> tuple[list[str], bool]:
        """Load the application as a worker will. Return its queues, and whether it subscribes to
        topics."""
        with tempfile.TemporaryDirectory(prefix="coord-dask-") as folder:
            self.unpack(folder)
            done = subprocess.run(
                [sys.executable, "-c", _INSPECT, self.reference],
                cwd=folder,
                env={**os.environ, **env},
                capture_output=True,
                check=False,
            )
        if done.returncode or not done.stdout:
            why = done.stderr.decode(errors="replace").strip().rpartition("\n")[2]
            raise DeployError(
                f"{why.replace(folder + os.sep, '') or 'the application crashed'}. List the files"
                " that it needs in include=, or pass queues= if only the workers can import it"
            )
        queues, subscribes = loads(done.stdout)
        return queues, subscribes


def pack(app: str, include: Sequence[str | os.PathLike[str]]) -> Bundle:
    """Pack `file.py[:NAME]` with paths relative to its folder, or, for a module name, paths
    relative to the working directory."""
    module, colon, attribute = app.partition(":")
    base = Path.cwd()
    if module.endswith(".py"):
        base, module = Path(os.path.abspath(module)).parent, Path(module).name
        include = [module, *include]
    buffer, size = io.BytesIO(), 0
    with zipfile.ZipFile(buffer, "w", zipfile.ZIP_DEFLATED, strict_timestamps=False) as archive:
        try:
            for path in dict.fromkeys(path for one in include for path in _files(base, one)):
                size += path.stat().st_size
                if size > _MAX_BYTES:
                    raise DeployError(
                        f"the files exceed {_MAX_BYTES >> 20} MiB at {path}: put large files in"
                        " the workers' image or on a shared disk"
                    )
                archive.write(path, path.relative_to(base))
        except OSError as error:
            raise DeployError(f"cannot ship {error.filename}: {error.strerror}") from None
    return Bundle(module + colon + attribute, buffer.getvalue())


def _files(base: Path, name: str | os.PathLike[str]) -> Iterator[Path]:
    path = Path(os.path.abspath(base / name))
    if not path.is_relative_to(base):
        raise DeployError(f"cannot ship {path}: included files must be inside {base}")
    if path.is_dir():
        for one in sorted(path.iterdir()):
            if not one.name.startswith((".", "__pycache__")):
                yield from _files(base, one)
    elif path.is_file():
        yield path
    else:
        raise DeployError(f"cannot ship {path}: it does not exist, or is not a regular file")
