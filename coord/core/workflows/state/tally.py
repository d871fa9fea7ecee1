"""How many workflows of each definition have ended, for metrics.

The counts are not replicated, and nothing stored depends on them. Each node counts the endings that
it applies, and starts again after a restart or a snapshot."""

from __future__ import annotations

from coord.core.base.names import Name
from coord.core.base.sorted_keys import SortedKeys


class Tally:
    """The names of all stored definitions, including deleted ones that are still in use."""

    __slots__ = ("_ended", "_versions", "names")

    def __init__(self) -> None:
        self.names: SortedKeys[Name] = SortedKeys()
        self._versions: dict[Name, int] = {}
        self._ended: dict[Name, dict[int, int]] = {}  # by `WorkflowState`

    def add_definition(self, name: Name) -> None:
        if name not in self._versions:
            self.names.add(name)
        self._versions[name] = self._versions.get(name, 0) + 1

    def remove_definition(self, name: Name) -> None:
        self._versions[name] -= 1
        if not self._versions[name]:
            del self._versions[name]
            self._ended.pop(name, None)
            self.names.remove(name)

    def count_ending(self, name: Name, state: int) -> None:
        counts = self._ended.setdefault(name, {})
        counts[state] = counts.get(state, 0) + 1

    def ended(self, name: Name, state: int) -> int:
        """Return how often a workflow of this definition has ended in a state."""
        return self._ended.get(name, {}).get(state, 0)
