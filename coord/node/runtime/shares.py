"""A capacity that many callers share, so that none of them can take all of it.

An owner may take more as long as its share does not exceed what is free. A single owner that floods
a node gets half of the capacity, a second one then gets a quarter, and an owner that has nothing
yet still finds room. (Network switches know this as dynamic thresholds, after Choudhury and Hahne.)
An owner is charged until it gives its share back. Nothing is reserved for owners that want nothing.
"""

from __future__ import annotations

from collections.abc import Hashable


class Shares:
    """The shares of a capacity of `total`, in any unit. Any hashable value can be an owner. The
    empty text is the node itself, which may take everything that is free."""

    def __init__(self, total: int) -> None:
        self._total = total
        self._used = 0
        self._owners: dict[Hashable, int] = {}

    @property
    def used(self) -> int:
        """The amount that all owners have together."""
        return self._used

    @property
    def owners(self) -> int:
        """The number of owners that have a share."""
        return len(self._owners)

    def of(self, owner: Hashable) -> int:
        """Return the share of this owner."""
        return self._owners.get(owner, 0)

    def try_take(self, owner: Hashable, amount: int) -> bool:
        """Add an amount to the owner's share if there is room. Return whether there was."""
        free = self._total - self._used
        own = self._owners.get(owner, 0)
        if amount > free or (own and own + amount > free and owner != ""):
            return False
        self._used += amount
        self._owners[owner] = own + amount
        return True

    def may_take(self, owner: Hashable, amount: int) -> bool:
        """Return whether there is room to add this amount to the owner's share."""
        free = self._total - self._used
        own = self._owners.get(owner, 0)
        return amount <= free and (not own or own + amount <= free or owner == "")

    def take(self, owner: Hashable, amount: int) -> None:
        """Add an amount to the owner's share, whether or not there is room."""
        self._used += amount
        self._owners[owner] = self._owners.get(owner, 0) + amount

    def give_back(self, owner: Hashable, amount: int) -> None:
        """Subtract an amount from the owner's share."""
        self._used -= amount
        left = self._owners.pop(owner, 0) - amount
        if left > 0:
            self._owners[owner] = left
