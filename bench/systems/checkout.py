"""Another version of this store, measured with this version's benchmark."""

from __future__ import annotations

import os
from pathlib import Path

from bench.errors import NotAvailableError
from bench.harness.workspace import ROOT
from bench.state.probes import probed_command
from bench.systems.coord import CoordSystem

_PACKAGES = ("coord", "agentnode")


class CheckoutSystem(CoordSystem):
    """Nodes, workers and callers that import `coord` and `agentnode` from the directory `root`."""

    operations = frozenset({"agent_run"})
    name = "checkout"
    max_worker_slots = 1_000  # the limit of release 0.3.0

    def __init__(self, root: Path) -> None:
        super().__init__()
        self._root = root.resolve()
        self._imports = Path()

    @property
    def label(self) -> str:
        return f"coord in {self._root.name}"

    @property
    def driver(self) -> str:
        return "coord"

    def another(self) -> CheckoutSystem:
        return CheckoutSystem(self._root)

    def check(self) -> None:
        for package in (*_PACKAGES, "bench"):
            if not (self._root / package / "__init__.py").is_file():
                raise NotAvailableError(f"{self._root} is not a checkout: it has no {package}/")

    def start(self, directory: Path) -> None:
        # Links expose the checkout's product without its `bench` package.
        self._imports = directory / "imports"
        self._imports.mkdir()
        for package in _PACKAGES:
            (self._imports / package).symlink_to(self._root / package)
        super().start(directory)

    def node_command(self, config: Path) -> list[str]:
        return probed_command(config, self._root)

    def client_environment(self) -> dict[str, str]:
        return {"PYTHONPATH": f"{self._imports}{os.pathsep}{ROOT}", "PYTHONSAFEPATH": "1"}

    def configuration(self) -> str:
        return f"the checkout {self._root.name}, {self.nodes} nodes, default settings"
