"""Which run of a notebook cell has made each declaration. A later run may replace it."""

from __future__ import annotations

import functools
import sys
from collections.abc import Hashable
from typing import Any

from agentnode.interpreter.stack import top_levels


def current_cell() -> object | None:
    """Return an object that identifies the running cell or REPL statement, or None during an
    import. A script is a single cell."""
    code, variables = next(top_levels(), (None, dict[str, Any]()))
    if variables.get("__name__") != "__main__":
        return None
    shell = ipython_shell()
    # IPython compiles each statement of a cell separately.
    return code if shell is None else _runs_of(shell).current


def ipython_shell() -> Any:
    """Return the running IPython shell or Jupyter kernel, or None."""
    return getattr(sys.modules.get("IPython"), "get_ipython", lambda: None)()


class _Runs:
    def __init__(self, shell: Any) -> None:
        self.current = object()
        shell.events.register("pre_execute", self._advance)

    def _advance(self) -> None:
        self.current = object()


_runs_of = functools.cache(_Runs)


class Declarations:
    """The cell of each declaration in a registry, and the function that it belongs to."""

    def __init__(self) -> None:
        self._made: dict[tuple[str, Hashable], tuple[object | None, str]] = {}
        self._spec = next((variables.get("__spec__") for _, variables in top_levels()), None)

    def is_reload_of(self, earlier: Declarations) -> bool:
        """Return whether the module that created `earlier` has created these in another import."""
        new, old = self._spec, earlier._spec
        return new is not None and old is not None and new is not old and new.name == old.name

    def is_taken(self, kind: str, name: Hashable) -> bool:
        """Return whether declaring this name now would be a duplicate rather than a replacement."""
        if (kind, name) not in self._made:
            return False
        earlier, now = self._made[kind, name][0], current_cell()
        return earlier is None or now is None or earlier is now

    def add(self, kind: str, name: Hashable, function: str) -> None:
        """Record a declaration of the current cell."""
        self._made[kind, name] = current_cell(), function

    def pop_decorators(self, kind: str, name: str) -> list[tuple[str, Hashable]]:
        """Remove and return what was declared together with a task or workflow."""
        cell = self._made.get((kind, name), (object(), ""))[0]
        found = [key for key, made in self._made.items() if made[0] is cell and made[1] == name]
        for key in found:
            del self._made[key]
        return found
