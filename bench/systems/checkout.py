"""Another version of this store, measured with this version's benchmark."""

from __future__ import annotations

import os
from pathlib import Path

from bench.errors import NotAvailableError
from bench.harness.workspace import ROOT
from bench.state.probes import probed_command
from bench.systems.coord import CoordSystem

_PACKAGES = ("coord", "agentnode")


def check_checkout(root: Path) -> None:
    """Raise NotAvailableError unless `root` is a checkout of this repository."""
    for package in (*_PACKAGES, "bench"):
        if not (root / package / "__init__.py").is_file():
            raise NotAvailableError(f"{root} is not a checkout: it has no {package}/")


def link_checkout(root: Path, directory: Path) -> dict[str, str]:
    """Return the environment in which Python imports the product from `root`, and `bench` from this
    checkout. The links that expose only the product are created in `directory`."""
    imports = directory / "imports"
    imports.mkdir()
    for package in _PACKAGES:
        (imports / package).symlink_to(root / package)
    return {"PYTHONPATH": f"{imports}{os.pathsep}{ROOT}", "PYTHONSAFEPATH": "1"}


class CheckoutSystem(CoordSystem):
    """Nodes, workers and callers that import `coord` and `agentnode` from the directory `root`."""

    operations = frozenset({"agent_run", "shaped_run"})
    name = "checkout"

    def __init__(self, root: Path) -> None:
        super().__init__()
        self._root = root.resolve()
        self._environment: dict[str, str] = {}

    @property
    def label(self) -> str:
        return f"coord in {self._root.name}"

    @property
    def driver(self) -> str:
        return "coord"

    def another(self) -> CheckoutSystem:
        return CheckoutSystem(self._root)

    def check(self) -> None:
        check_checkout(self._root)

    def start(self, directory: Path) -> None:
        self._environment = link_checkout(self._root, directory)
        super().start(directory)

    def node_command(self, config: Path) -> list[str]:
        return probed_command(config, self._root)

    def client_environment(self) -> dict[str, str]:
        return self._environment

    def configuration(self) -> str:
        return f"the checkout {self._root.name}, {self.nodes} nodes, default settings"
