"""The plans of the profile `raft`.

The bugs of a consensus protocol need several faults in a row, each at one step of the protocol and
on one particular node. Faults at random times almost never line up like that. So a plan is a series
of episodes that follow the protocol. An episode may begin a membership change, upsets the leader,
and then harms the nodes that stand for election, vote, win or are admitted, just as they do so.
Most episodes end with `serve`, which requires progress while a minority stays down.

Faults name their targets by role, which `chaos.sim.raft.faults` resolves during the run.
"""

from __future__ import annotations

from dataclasses import replace
from random import Random
from typing import Final

from chaos.sim.plan import LEADER, MAX_LEVEL, RAFT, Fault, Moment, Profile, SimPlan, make_plan

ACTOR: Final = "actor"  # the node that reached the last awaited moment, or else the leader
SUBJECT: Final = "subject"  # the node that the last membership change was about
FOLLOWER: Final = "follower"  # any member but the leader
ANY: Final = "any"  # any member

_EPISODES: Final = 8
_ENDLESS_S: Final = 3_600.0  # a run ends with its last fault
_CONFIGURATIONS: Final = ("stale_members", "short_members", "long_members", "own_members")
_CRASHES: Final = ("kill", "power_cut", "new_disk", "new_disk")
_PARTIAL: Final = (
    "hold_from",
    "hold_from",
    "hold_from",
    "cut_from",
)  # only some peers get its messages
_OTHERS: Final = ("isolate", "hold_to", "stall", "slow_disk", "power_at_write", "stop")
# A node that asks for something is best heard by only some. One that has promised something is
# best made to forget it.
_HARMS: Final = {
    Moment.CANDIDACY: (*_PARTIAL * 10, *_CRASHES, *_OTHERS),
    Moment.VOTE: (*_CRASHES * 2, *["new_disk"] * 16, *_PARTIAL, *_OTHERS),
    Moment.ELECTION: (*_PARTIAL * 2, *["cut_from"] * 24, *_CRASHES, *_OTHERS),
    Moment.ADMISSION: (*_PARTIAL, *_CRASHES, *_OTHERS),
}
# The steps that one episode disturbs. If it disturbed all, it would rarely get to the later ones.
_STEPS: Final = (
    *[(Moment.CANDIDACY, Moment.VOTE)] * 7,
    *[(Moment.ELECTION,)] * 6,
    (Moment.CANDIDACY, Moment.VOTE, Moment.ELECTION),
    (Moment.CANDIDACY, Moment.VOTE, Moment.ADMISSION),
    (Moment.CANDIDACY, Moment.ELECTION),
    (Moment.VOTE, Moment.ADMISSION),
    (Moment.ELECTION, Moment.ADMISSION),
    (Moment.ADMISSION,),
)
_OPENINGS: Final = (*["isolate"] * 22, *_PARTIAL, *_CRASHES, "hold_to", "stall", "transfer")


def empty_plan(seed: int, *, nodes: int = 3, level: int | None = None) -> SimPlan:
    """Return the settings of a seed, without faults. There are spare nodes to replace every founder
    of a small cluster."""
    rng = Random(f"raft-settings/{seed}/{nodes}")
    profile = Profile(
        RAFT,
        (),
        batch_bytes=(100, 4_000, 4_000),
        snapshot_entries=(10, 40, 1_000_000, 1_000_000),
        keep_entries=(1, 3, 20),
        late=rng.choice((0.0, 0.0, 0.0, 0.5)),
        twice=rng.choice((0.0, 0.0, 0.01)),
        clients=0,
        think_s=rng.choice((0.1, 0.5, 2.0)),
        storm_s=0.0,
        spares=max(3, 5 - nodes),
        chunk_bytes=8_000,
        lease_s=0.3 if rng.random() < 0.1 else 0.0,
    )
    plan = make_plan(
        seed, nodes=nodes, profile=profile, level=MAX_LEVEL if level is None else level
    )
    return replace(plan, storm_s=_ENDLESS_S, guarded=False, workflows=0.0, power=True)


def raft_plan(seed: int, *, nodes: int = 3, level: int | None = None) -> SimPlan:
    """Return the plan of a seed. `nodes` is the number of founders."""
    writer = _Writer(Random(f"raft/{seed}/{nodes}"))
    for _ in range(_EPISODES):
        writer.episode()
    writer.finale()
    return replace(empty_plan(seed, nodes=nodes, level=level), faults=tuple(writer.faults))


class _Writer:
    """The generator of one plan's episodes. Each seed draws how often each part of one occurs."""

    def __init__(self, rng: Random) -> None:
        self.faults: list[Fault] = []
        self._rng = rng
        self._voters = rng.choice(
            (2, 3, 3, 3, 3, 4, 4, 4, 4, 5)
        )  # the size that the operator restores
        self._changes = rng.choice((0.0, 0.6, 0.9, 1.0, 1.0, 1.0))
        self._replacements = rng.choice((0.0, 0.0, 0.0, 0.2, 0.6))
        self._configurations = rng.choice((0.0, 0.0, 0.0, 0.3, 0.7))

    def episode(self) -> None:
        self._maintain()
        if self._draws(0.9):
            self._upset()
        if self._draws(0.8):
            roles = (*[ACTOR] * 5, LEADER, LEADER, SUBJECT, ANY)
            self._add("serve", *self._rng.choices(roles, k=self._rng.choice((1, 1, 2))))
        if self._draws(0.8):
            self._add("serve")

    def _earlier_directory(self) -> None:
        """Start a member with the directory of an earlier cluster of the same name."""
        self._add("serve")
        self._add(self._rng.choice(("add_node", "add_node", "pick")), ANY)
        self._add("earlier_disk", SUBJECT)
        if self._draws(0.5):  # an empty node talks to both clusters
            self._add("new_disk", FOLLOWER)
        self._add("write", at_s=0.1)
        self._upset()

    def _lost_volume(self) -> None:
        """Start a member without its disk and with any `members`, mostly out of the others' reach.
        That may end the run at a limit, so no episode follows."""
        rng = self._rng
        self._add("serve")
        self._add("pick", ANY)
        self._add(rng.choice(_CONFIGURATIONS), SUBJECT)
        self._add(rng.choice(("isolate", "isolate", "isolate", "hold_to")), SUBJECT)
        self._add("new_disk", SUBJECT)
        self._add("pause", at_s=rng.uniform(0.3, 1))

    def finale(self) -> None:
        """Sometimes add a member from another cluster, a change of members that has to finish under
        adverse conditions, or a member that starts alone without its disk."""
        rng = self._rng
        if not self._draws(0.6):
            self._earlier_directory()
            return
        if self._draws(0.15):
            self._add("remove_deposed", amount=rng.randint(0, 20))
        if self._draws(0.3):
            self._add("slow_join", amount=rng.choice((0.03, 0.1, 0.3, 1.5, 2.0)))
        if self._draws(0.5):
            self._lost_volume()

    def _maintain(self) -> None:
        """Do what an operator does to a healthy cluster, which one node may miss."""
        rng = self._rng
        if self._changes or self._replacements:
            self._add("resize", amount=self._voters)
        if self._draws(self._replacements):
            if self._draws(0.6):
                self._add("stop", FOLLOWER)
            for _ in range(rng.choice((1, 1, 2))):
                self._add("replace")
        if self._draws(self._configurations):
            node = rng.choice((SUBJECT, FOLLOWER, ANY))
            self._add("pick", node)
            for kind in rng.sample(("new_disk", "serve", rng.choice(_CONFIGURATIONS)), 3):
                self._add(kind, *[SUBJECT] * (kind != "serve"))

    def _upset(self) -> None:
        """Disturb the leader, and then each step that the cluster takes to recover."""
        rng = self._rng
        if self._draws(self._changes):
            change = rng.choice(("add_node", *["promote", "remove_node"] * 3))
            if change == "promote":
                self._add("add_learner")
            self._add(change, FOLLOWER)
        else:
            self._add(rng.choice(("pick", "write")), FOLLOWER)
        opening = rng.choice(_OPENINGS)
        targets = (LEADER, FOLLOWER) if self._draws(0.15) else (LEADER,)
        if opening in _CRASHES and self._draws(0.5):
            targets = (rng.choice((FOLLOWER, SUBJECT)),)
        self._add(opening, *targets, at_s=rng.uniform(0, 0.01) if self._draws(0.15) else 0.0)
        if self._draws(0.85):
            self._add("campaign", rng.choice((SUBJECT, SUBJECT, SUBJECT, FOLLOWER)))
        wait_s = 0.25 if opening in ("isolate", *_CRASHES) else rng.choice((0.25, 1.2))
        for moment in self._moments():
            kind = rng.choice(_HARMS[moment])
            # A few milliseconds let its message arrive before the node dies.
            at_s = 0.004 if kind in _CRASHES and self._draws(0.85) else 0.0
            self._add(kind, ACTOR, at_s=at_s, moment=moment, wait_s=wait_s)
            if kind in _CRASHES and self._draws(0.8):
                self._add("heal", ACTOR)  # it returns, but on another side of the partition
        self._add("pause", at_s=rng.choice((0.03, 0.15, 0.3, rng.uniform(0, 1))))
        while self._draws(0.25):
            self._add("heal", rng.choice((ACTOR, SUBJECT, ANY)))
            self._add("pause", at_s=rng.uniform(0, 0.2))

    def _moments(self) -> list[Moment]:
        moments = list(self._rng.choice(_STEPS))
        return moments + self._moments() if self._draws(0.15) else moments

    def _add(
        self,
        kind: str,
        *nodes: str,
        amount: float | None = None,
        at_s: float = 0.0,
        moment: Moment | None = None,
        wait_s: float = 0.0,
    ) -> None:
        rng = self._rng
        if amount is None:
            amount = rng.random() * {"slow_disk": 0.1, "power_at_write": 6}.get(kind, 1)
        down_s = rng.uniform(0.001, 0.02 if self._draws(0.85) else 0.5)
        self.faults.append(Fault(at_s, kind, nodes, amount, down_s, moment, wait_s))

    def _draws(self, share: float) -> bool:
        return self._rng.random() < share
