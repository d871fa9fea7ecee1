"""The searches that CI and the release gate run. docs/internals/model.md lists them."""

from __future__ import annotations

from dataclasses import asdict, dataclass, replace

SAFETY = ("one_leader_per_term", "no_entry_lost", "acks_are_true", "one_history")
PROGRESS = ("majority_can_elect", "catching_up_ends")


@dataclass(frozen=True)
class Bounds:
    """The start of a search, and how much may happen in it. The fields are settings of the model.

    The nodes that are neither voters nor learners start empty. If there are voters, the first one
    leads in term 1. `max_writes` counts the entries that are neither a leader's first nor a change.
    `max_old_disks` counts the nodes that start on their directory of an earlier cluster.
    """

    nodes: int
    voters: int
    learners: int
    max_term: int
    max_changes: int
    max_writes: int
    max_lost_disks: int
    max_bootstraps: int = 0
    max_old_disks: int = 0

    @property
    def start(self) -> str:
        empty = self.nodes - self.voters - self.learners
        counts = {"voter": self.voters, "learner": self.learners, "empty node": empty}
        return ", ".join(f"{n} {name}{'s' * (n > 1)}" for name, n in counts.items() if n)


@dataclass(frozen=True)
class Search:
    """A search with all rules, which must find nothing, or one `without` a rule, which must
    violate one of the properties in `violates`."""

    bounds: Bounds
    without: str | None = None
    violates: tuple[str, ...] = ()

    @property
    def settings(self) -> dict[str, int]:
        """The model's settings. A search for a safety violation ignores lack of progress."""
        rules = {rule.replace("-", "_"): int(rule != self.without) for rule in RULES}
        return {**asdict(self.bounds), **rules, "checks_progress": int(self.violates != SAFETY)}


_FOUNDING = Bounds(3, 0, 0, max_term=2, max_changes=1, max_writes=0, max_lost_disks=2)
_THREE = Bounds(3, 3, 0, max_term=2, max_changes=0, max_writes=1, max_lost_disks=2)
_FOUNDED_ONCE = replace(_FOUNDING, max_bootstraps=1)
_FOUNDED_AGAIN = replace(_THREE, max_bootstraps=1)
_OLD_DISKS = replace(_THREE, max_changes=1, max_old_disks=2)
_ALONE = Bounds(4, 1, 0, max_term=2, max_changes=3, max_writes=0, max_lost_disks=1)
_REBUILD = Bounds(3, 3, 0, max_term=3, max_changes=1, max_writes=1, max_lost_disks=2)
_GROWTH = Bounds(4, 3, 0, max_term=2, max_changes=3, max_writes=0, max_lost_disks=1)
_LEARNER = Bounds(4, 3, 1, max_term=2, max_changes=2, max_writes=0, max_lost_disks=1)
_REMOVAL = Bounds(4, 4, 0, max_term=2, max_changes=2, max_writes=1, max_lost_disks=1)

# The same bounds pass with all rules, so each counterexample is due to the missing rule.
COUNTEREXAMPLES = (
    Search(_REBUILD, "admission", SAFETY),
    Search(_REMOVAL, "adopt-term", SAFETY),
    Search(_LEARNER, "catch-up", SAFETY),
    Search(_REBUILD, "fixed-goal", PROGRESS),
    Search(_ALONE, "confirm", PROGRESS),
    Search(_REBUILD, "record", SAFETY),
    Search(_GROWTH, "guests", PROGRESS),
    Search(_LEARNER, "hold", PROGRESS),
    Search(_FOUNDED_ONCE, "permission", SAFETY),
    Search(_FOUNDED_AGAIN, "listen", SAFETY),
    Search(_FOUNDED_ONCE, "incarnations", SAFETY),
    Search(_OLD_DISKS, "history-id", SAFETY),
    Search(_FOUNDED_AGAIN, "abandon", SAFETY),
)
RULES = tuple(search.without for search in COUNTEREXAMPLES if search.without)

SHORT = (
    _FOUNDED_ONCE,
    replace(_FOUNDING, max_term=1, max_changes=0, max_bootstraps=2),
    _FOUNDED_AGAIN,
    _OLD_DISKS,
    _ALONE,
    _REBUILD,
    _GROWTH,
    _LEARNER,
    _REMOVAL,
    Bounds(4, 4, 0, max_term=3, max_changes=1, max_writes=0, max_lost_disks=1),
)
LONG = (
    replace(_FOUNDING, max_bootstraps=2),
    replace(_FOUNDED_AGAIN, max_changes=2),
    replace(_OLD_DISKS, nodes=4, max_changes=2),
    Bounds(4, 1, 0, max_term=2, max_changes=4, max_writes=0, max_lost_disks=1),
    Bounds(3, 3, 0, max_term=3, max_changes=2, max_writes=2, max_lost_disks=2),
    Bounds(4, 3, 0, max_term=2, max_changes=3, max_writes=1, max_lost_disks=1),
    Bounds(4, 3, 1, max_term=2, max_changes=2, max_writes=1, max_lost_disks=2),
    Bounds(4, 3, 1, max_term=3, max_changes=2, max_writes=0, max_lost_disks=2),
    Bounds(4, 3, 1, max_term=4, max_changes=2, max_writes=0, max_lost_disks=0),
    Bounds(4, 4, 0, max_term=2, max_changes=2, max_writes=1, max_lost_disks=2),
    Bounds(4, 4, 0, max_term=3, max_changes=2, max_writes=0, max_lost_disks=2),
)
