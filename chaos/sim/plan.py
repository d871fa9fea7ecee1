"""The plan of one simulated run, drawn from the seed before the run.

The faults of a run are a list, so that a run can be repeated with fewer of them. The network, each
node and each client draw their random numbers from separate streams, so that they do not disturb
each other.
"""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from enum import StrEnum
from random import Random

from coord.common.advice import command_line
from coord.core.base.levels import HIGHEST_LEVEL, LOWEST_LEVEL

HARDENED = "hardened"
STOCK = "stock"
ENGINES = (HARDENED, STOCK)
SWARM = "swarm"  # the profile that each seed draws for itself; see `chaos.sim.swarm`
RAFT = "raft"  # the profile without workloads; see `chaos.sim.raft.plan`
LEADER = "leader"  # in place of a node's id: the node that leads when the fault begins
MAX_RATE = 1.05  # of a node's clock; the minimum is its inverse

DurationRange = tuple[float, float]
_DOWN_S: tuple[DurationRange, ...] = ((0.001, 0.02), (0.05, 1.0), (1.0, 3.0))

KILLS = ("kill", "kill", "kill_leader", "kill_at_write", "kill_at_send", "kill_all")
LINKS = ("cut", "one_way", "isolate", "split", "reset", "reset", "slow")
LOAD = ("flood", "flood")
DISKS = ("slow_disk", "sync_fails", "disk_full", "bit_rot", "new_disk")
TIMES = ("drift", "stall")
MEMBERS = ("add_node", "add_node", "promote", "promote", "promote", "remove_node", "lost_change")
POWER = ("power_cut", "power_cut_all", "power_at_write")
VALUES = (
    "lose_value", "tear_value", "damage_value", "lose_store", "disk_full",
    "crash_before_store", "crash_in_gc", "crash_in_transfer",
)  # fmt: skip
STORES = (
    "log_stalls", "values_stall", "values_full", "snapshots_stall", "snapshots_full",
    "history_stalls", "history_fails", "long_replay",
)  # fmt: skip
RELATIVE = ("log_slow", "port_blocked", "clock_wrong")  # seen only by comparing nodes
EVERYTHING = (*KILLS, *LINKS, *LOAD, *DISKS, *TIMES, *POWER, "transfer")
# The workloads that have their own kind of client.
OWN_CLIENTS = ("controls", "grants", "half-open", "mailboxes", "operators", "run-locks", "topics")


class Moment(StrEnum):
    """A step of a node that is too short for a fault at a random time to hit it."""

    CANDIDACY = "candidacy"
    VOTE = "vote"
    ELECTION = "election"
    SNAPSHOT = "snapshot"
    TRANSFER = "transfer"
    INSTALL = "install"
    RECONFIGURATION = "reconfiguration"
    ADMISSION = "admission"


@dataclass(frozen=True, slots=True)
class Fault:
    """One fault, with its time in seconds.

    `nodes` has ids or LEADER. `amount` is a factor, a count or a probability, depending on the
    kind. `down_s` is the time until a stopped node starts again. With a `moment`, the fault waits
    from its time on, and hits the first node that reaches that moment.

    In the profile `raft`, each fault follows the previous one. It waits up to `wait_s` for its
    moment, and then for another `at_s`.
    """

    at_s: float
    kind: str
    nodes: tuple[str, ...] = ()
    amount: float = 0.0
    down_s: float = 0.0
    moment: Moment | None = None
    wait_s: float = 0.0


@dataclass(frozen=True, slots=True)
class Profile:
    """A family of runs. A plan draws one number from each tuple."""

    name: str
    kinds: tuple[str, ...]
    batch_bytes: tuple[int, ...] = (200, 600, 4_000)
    snapshot_entries: tuple[int, ...] = (40, 120, 1_000_000)
    keep_entries: tuple[int, ...] = (3, 20)
    late: float = 0.3  # share of a broken connection's messages that arrive later
    twice: float = 0.01  # share of all messages that arrive a second time
    distance: float = 1.0  # factor of message delays relative to a single site
    drift: bool = True
    disk_votes: bool = True  # whether to check the term and vote on disk
    max_items: int = 4  # requests in one entry
    clients: int = 5
    think_s: float = 0.25  # longest pause of a client between two operations
    heal: float = 0.35  # share of the faults that are healings
    storm_s: float = 8.0
    calm_s: float = 6.0
    spares: int = 0  # nodes that can be added
    large: bool = False  # whether requests and replies go up to every limit
    values: bool = False  # whether most payloads and results are kept in the value store
    workflows: float = 0.0  # share of the operations that are kept for workflows and their tasks
    chunk_bytes: int = 700  # size of the pieces in which a snapshot is sent
    lease_s: float = 0.0  # of leaders
    seal_after_ms: int = 0  # of idle journals; 0: never
    gap_s: DurationRange | None = None  # between faults, if they must not overlap
    features: tuple[str, ...] = ()  # the other profiles whose workloads or settings it has


PROFILES: dict[str, Profile] = {
    profile.name: profile
    for profile in (
        Profile("everything", EVERYTHING),
        Profile("kills", (*KILLS, *LINKS, *LOAD, "transfer"), late=0.0, twice=0.0),
        Profile("links", (*LINKS, *LOAD, "transfer"), (200, 600), (1_000_000,)),
        Profile("snapshots", (*KILLS, *LINKS, *LOAD), (200, 600), (15, 30, 60), (1, 3)),
        Profile("power", (*POWER, *KILLS, *LINKS, *LOAD, *DISKS), (600, 4_000)),
        Profile("clocks", (*TIMES, *LINKS, "kill", "kill_leader", "transfer")),
        Profile("far", (*KILLS, *LINKS, *LOAD, "transfer"), (200, 600, 4_000), distance=30.0,
                calm_s=8.0),
        Profile("bad-syncs", ("sync_fails", "sync_fails", "power_cut", "kill_leader", "isolate"),
                (4_000,), (40, 1_000_000), late=0.0, twice=0.0),
        Profile("bad-starts", ("sync_fails", "sync_fails", "kill_at_write", "kill_at_write",
                "disk_full", "power_cut", "power_at_write"), (4_000,), (40, 1_000_000), late=0.0,
                twice=0.0, heal=0.1, clients=3),
        Profile("full-disks", (*["disk_full"] * 4, "kill_leader", "power_cut", "isolate", "flood"),
                (4_000,), (40, 1_000_000)),
        Profile("new-disks", ("new_disk", "new_disk", "kill", "isolate", "one_way", "kill_leader",
                "power_cut", "reset", "flood", "transfer"), snapshot_entries=(15, 40, 1_000_000)),
        Profile("busy", EVERYTHING, (600,), clients=12, think_s=0.05),
        Profile("members", (*MEMBERS, *MEMBERS, *KILLS, *LINKS, *LOAD, "power_cut", "transfer",
                "new_disk", "stall"), (200, 600, 4_000), (15, 60, 1_000_000), calm_s=8.0, spares=2),
        Profile("changes", (*MEMBERS, "lost_change", "kill_leader", "cut", "reset"), (600,),
                (1_000_000,), drift=False, clients=3, spares=2),
        Profile("sizes", EVERYTHING, (20_000, 300_000), late=0.1, calm_s=8.0, large=True,
                chunk_bytes=64 * 1024),
        Profile("values", (*VALUES, "kill", "kill_leader", "isolate", "isolate", "power_cut_all",
                "slow_disk", "sync_fails", "reset"), (4_000, 20_000), (15, 40, 1_000_000), (1, 20),
                late=0.1, think_s=0.1, heal=0.2, storm_s=6.0, values=True, workflows=0.3,
                chunk_bytes=8_000),
        Profile("segments", (*VALUES, "crash_before_store", "crash_in_gc", "power_at_write",
                "kill_at_write", "isolate", "power_cut", "power_cut_all", "slow_disk",
                "sync_fails"), (4_000, 20_000), (15, 40), (1, 20), late=0.1, think_s=0.1, heal=0.2,
                storm_s=6.0, values=True, workflows=0.3, chunk_bytes=8_000),
        Profile("handover", (*STORES, "damage_value"), (20_000,), (100,), late=0.0, clients=2,
                think_s=0.1, storm_s=12.0, values=True, workflows=0.3, chunk_bytes=8_000),
        Profile("sick-node", RELATIVE, (20_000,), (1_000_000,), late=0.0, clients=2, storm_s=20.0),
        Profile("bad-stores", (*STORES, "log_slow", "port_blocked", "disk_full", "kill_leader",
                "power_cut", "isolate", "reset", "transfer"), (4_000, 20_000), (40, 120), late=0.1,
                clients=3, heal=0.6, storm_s=12.0, values=True, workflows=0.3, chunk_bytes=8_000,
                lease_s=0.3),
        Profile("workflows", (*KILLS, *LINKS, *MEMBERS, *POWER, "transfer"), (600, 4_000),
                (40, 120), late=0.1, think_s=0.05, storm_s=5.0, spares=2, workflows=0.8),
        Profile("children", (*KILLS, *LINKS, *POWER, "transfer"), (600, 4_000), (40, 120),
                late=0.1, think_s=0.05, storm_s=5.0, workflows=0.1),
        Profile("order", (*KILLS, *LINKS, *POWER, "transfer"), (600, 4_000), (40, 120),
                late=0.1, think_s=0.05, storm_s=5.0, workflows=0.3),
        Profile("half-open", (*["half_open"] * 12, *LINKS, "kill_leader", "transfer", "stall"),
                (600, 4_000), (40, 120), late=0.1, think_s=0.1, heal=0.2, storm_s=6.0),
        Profile("grants", (*KILLS, *LINKS, *POWER, "transfer"), (600, 4_000), (40, 120),
                late=0.1, think_s=0.1, storm_s=5.0),
        Profile("run-locks", (*KILLS, *LINKS, *POWER, "transfer"), (4_000, 20_000), (40, 120),
                late=0.1, think_s=0.02, storm_s=5.0, chunk_bytes=8_000),
        Profile("controls", (*KILLS, *LINKS, *POWER, "transfer"), (4_000, 20_000), (40, 120),
                late=0.1, think_s=0.02, storm_s=5.0, chunk_bytes=8_000),
        Profile("topics", (*KILLS, *LINKS, *POWER, "transfer"), (4_000, 20_000), (40, 120),
                late=0.1, think_s=0.1, storm_s=5.0, chunk_bytes=8_000),
        Profile("mailboxes", (*KILLS, *LINKS, *POWER, "transfer"), (4_000, 20_000), (40, 120),
                late=0.1, think_s=0.05, storm_s=5.0, chunk_bytes=8_000),
        Profile("operators", (*KILLS, *LINKS, *POWER, "transfer"), (4_000, 20_000), (40, 120),
                late=0.1, think_s=0.1, storm_s=5.0, chunk_bytes=8_000),
        Profile("watches", (*KILLS, *LINKS, *POWER, *TIMES, "transfer"), (600, 4_000), (15, 60),
                (1, 20), late=0.1, clients=2, storm_s=6.0, calm_s=9.0),
        Profile("schedules", (*KILLS, *LINKS, *POWER, *TIMES, "transfer"), (600, 4_000), (15, 60),
                late=0.1, clients=1, storm_s=6.0, calm_s=7.0),
        Profile("idle-queues", (*KILLS, *LINKS, *POWER, "transfer"), (60_000,), (15, 60), (1, 20),
                late=0.1, clients=1, storm_s=5.0, calm_s=9.0, chunk_bytes=64 * 1024),
        Profile("quiet", ("transfer", "kill_leader", "kill_all", "power_cut_all"), (4_000,),
                (8, 1_000_000), late=0.0, heal=0.0, clients=3, storm_s=24.0, gap_s=(4.0, 7.0)),
        Profile("sealing", (*KILLS, *LINKS, *POWER, "lose_value", "crash_in_gc", "transfer"),
                (4_000, 20_000), (15, 40), (1, 20), late=0.1, think_s=0.05, heal=0.5, storm_s=5.0,
                values=True, workflows=0.1, chunk_bytes=8_000, seal_after_ms=20),
        Profile("resume", (*KILLS, *LINKS, *POWER, "transfer"), (600, 4_000), (40, 120),
                late=0.1, think_s=0.05, storm_s=5.0, workflows=0.8),
        Profile("leader-lease", (*TIMES, *TIMES, *LINKS, *KILLS, *MEMBERS, "isolate", "new_disk",
                "transfer", "transfer"), (600, 4_000), think_s=0.1, calm_s=8.0, spares=2,
                lease_s=0.6),
        # Each of the following profiles brings about a single defect of the published engine with
        # as few faults as possible.
        Profile("only-links", ("isolate", "kill_leader", "cut", "slow", "reset", "reset"), (300,),
                (1_000_000,), late=0.0, twice=0.0, drift=False, max_items=1, clients=10,
                think_s=0.01, distance=40.0),
        Profile("only-dumps", ("kill", "kill", "kill_at_write", "kill_at_write", "isolate"),
                (4_000,), (4, 8), late=0.0, twice=0.0, drift=False, clients=8, think_s=0.05),
        Profile("only-torn", ("power_cut", "power_cut_all", "isolate", "flood"), (4_000,),
                (8, 15), late=0.0, twice=0.0, drift=False, disk_votes=False),
        Profile("only-transfers", ("isolate", "cut", "kill", "flood", "reset"), (600,), (15, 30),
                late=0.0, twice=0.0, drift=False),
        Profile("only-votes", ("power_cut", "power_cut_all", "kill"), (4_000,), (1_000_000,),
                late=0.0, twice=0.0, drift=False),
        Profile("only-power", ("power_cut", "power_cut_all", "kill"), (4_000,), (1_000_000,),
                late=0.0, twice=0.0, drift=False, disk_votes=False),
        Profile("only-delays", ("isolate", "kill_leader", "kill", "split"), (4_000,),
                (1_000_000,), late=0.5, twice=0.3, drift=False),
    )
}  # fmt: skip
SINGLE_FAULT = ("handover", "sick-node")  # profiles with one fault, which lasts until the healing
MEMBERS_SHARE = 0.15  # share of the seeds
SIZES_SHARE = 0.04
VALUES_SHARE = 0.1
WORKFLOWS_SHARE = 0.15
# In other profiles, each seed draws the share of the operations that claim and complete tasks.
# Workflows rarely get beyond their first nodes without it.
WORK_SHARES = (0.0, 0.5)
PIPELINES = (3, 40)
MAX_WAITING = (40, 1_000)
MAX_PENDING = (4, 4_096)
MAX_LEVEL = HIGHEST_LEVEL
LOWEST_SHARE = 0.1  # share of the seeds that run at the lowest level instead of the highest
GUARDED_SHARE = 0.7  # share of the seeds in which access rules are enforced
MIXED = (
    "everything",
    "everything",
    "everything",
    "kills",
    "kills",
    "links",
    "snapshots",
    "snapshots",
    "power",
    "power",
    "clocks",
    "far",
    "bad-syncs",
    "new-disks",
    "busy",
)


@dataclass(frozen=True, slots=True)
class SimPlan:
    """The plan of one run. Times are in simulated seconds, sizes in bytes."""

    seed: int
    engine: str
    nodes: int
    profile: str
    batch_bytes: int
    snapshot_entries: int
    keep_entries: int
    late: float
    twice: float
    distance: float
    drift: bool
    disk_votes: bool
    max_items: int
    power: bool  # whether nodes lose power, not only their processes
    storm_s: float
    calm_s: float
    clients: int
    think_s: float
    spares: int = 0
    large: bool = False
    values: bool = False
    workflows: float = 0.0
    chunk_bytes: int = 700
    lease_s: float = 0.0
    seal_after_ms: int = 0
    level: int = HIGHEST_LEVEL  # the feature level of the nodes' build, and of the cluster
    raise_at_s: float | None = None  # if set, the cluster has the lowest level until then
    guarded: bool = False  # whether the rules of access hold
    pipeline: int = 40  # entries in flight
    max_waiting: int = 1_000  # requests that wait for their entry
    max_pending: int = 4_096  # entries that a leader accepts before it is busy
    features: tuple[str, ...] = ()
    faults: tuple[Fault, ...] = ()
    # numbers of the seed's faults that are kept, or None for all
    kept: tuple[int, ...] | None = None

    @property
    def node_ids(self) -> tuple[str, ...]:
        return tuple(f"n{number + 1}" for number in range(self.nodes))

    @property
    def all_ids(self) -> tuple[str, ...]:
        """The ids of all nodes, including those that are not members at first."""
        return tuple(f"n{number + 1}" for number in range(self.nodes + self.spares))

    def has(self, feature: str) -> bool:
        """Return whether the run has the workload or setting of the profile with that name."""
        return feature == self.profile or feature in self.features

    def keeping(self, numbers: tuple[int, ...]) -> SimPlan:
        """Return the same run with only some of its faults, given by their number in the seed's
        list."""
        known = self.kept if self.kept is not None else tuple(range(len(self.faults)))
        chosen = [known.index(number) for number in numbers]
        return replace(self, faults=tuple(self.faults[i] for i in chosen), kept=numbers)

    def replay(self) -> str:
        """Return the command line that repeats exactly this run."""
        return command_line(
            "chaos sim",
            ("--seeds", f"{self.seed}:{self.seed + 1}"),
            ("--nodes", self.nodes),
            ("--engine", self.engine),
            ("--profile", self.profile),
            (
                "--level",
                self.level if self.engine == HARDENED or self.level > LOWEST_LEVEL else None,
            ),
            ("--keep", None if self.kept is None else ",".join(map(str, self.kept)) or "none"),
        )


def make_plan(
    seed: int,
    *,
    nodes: int = 3,
    engine: str = HARDENED,
    profile: Profile | str | None = None,
    level: int | None = None,
) -> SimPlan:
    """Return the plan of a seed. Without a profile or a feature level, the seed chooses one."""
    rng = Random(f"plan/{seed}/{nodes}")
    mixed = rng.choice(MIXED)
    if engine == HARDENED and Random(f"values/{seed}/{nodes}").random() < VALUES_SHARE:
        mixed = "values"
    if engine == HARDENED and Random(f"workflows/{seed}/{nodes}").random() < WORKFLOWS_SHARE:
        mixed = "workflows"
    if engine == HARDENED and Random(f"sizes/{seed}/{nodes}").random() < SIZES_SHARE:
        mixed = "sizes"
    if engine == HARDENED and Random(f"members/{seed}/{nodes}").random() < MEMBERS_SHARE:
        mixed = "members"
    chosen = profile if isinstance(profile, Profile) else PROFILES[profile or mixed]
    if level is None:
        level = _level_of(seed, nodes, chosen) if engine == HARDENED else LOWEST_LEVEL
    plan = SimPlan(
        seed=seed,
        engine=engine,
        nodes=nodes,
        profile=chosen.name,
        batch_bytes=rng.choice(chosen.batch_bytes),
        snapshot_entries=rng.choice(chosen.snapshot_entries),
        keep_entries=rng.choice(chosen.keep_entries),
        late=chosen.late,
        twice=chosen.twice,
        distance=chosen.distance,
        drift=chosen.drift,
        disk_votes=chosen.disk_votes,
        clients=chosen.clients,
        think_s=chosen.think_s,
        max_items=chosen.max_items,
        power=any(kind in POWER for kind in chosen.kinds),
        storm_s=chosen.storm_s,
        calm_s=chosen.calm_s,
        spares=chosen.spares,
        large=chosen.large,
        values=chosen.values,
        workflows=chosen.workflows or Random(f"work/{seed}/{nodes}").choice(WORK_SHARES),
        chunk_bytes=chosen.chunk_bytes,
        lease_s=chosen.lease_s,
        seal_after_ms=chosen.seal_after_ms,
        features=chosen.features,
        level=level,
        # Simulated users have no right to erase, and revoking them would keep the cluster busy.
        guarded={"operators", "quiet"}.isdisjoint((chosen.name, *chosen.features))
        and Random(f"rules/{seed}/{nodes}").random() < GUARDED_SHARE,
    )
    if engine == HARDENED:
        plan = _with_bounds(plan)
    return replace(plan, faults=tuple(FaultWriter(rng, chosen, plan).write()))


def _level_of(seed: int, nodes: int, profile: Profile) -> int:
    """Draw a feature level: usually the highest, sometimes the lowest."""
    rng = Random(f"level/{seed}/{nodes}")
    at_highest = profile.workflows or profile.name in (
        "controls",
        "idle-queues",
        "mailboxes",
        "operators",
        "run-locks",
        "schedules",
        "sick-node",
        "topics",
        "watches",
    )
    return HIGHEST_LEVEL if at_highest or rng.random() >= LOWEST_SHARE else LOWEST_LEVEL


def _with_bounds(plan: SimPlan) -> SimPlan:
    """Draw the limits at which the proposer is busy."""
    rng = Random(f"bounds/{plan.seed}/{plan.nodes}")
    return replace(
        plan,
        pipeline=rng.choice(PIPELINES),
        max_waiting=rng.choice(MAX_WAITING),
        max_pending=rng.choice(MAX_PENDING),
    )


@dataclass(slots=True)
class FaultWriter:
    """A generator of random faults. Half of them follow closely on the previous one."""

    rng: Random
    profile: Profile
    plan: SimPlan
    now_s: float = 0.3
    faults: list[Fault] = field(default_factory=list)

    def write(self) -> list[Fault]:
        rng = self.rng
        if self.profile.name in SINGLE_FAULT:
            nodes = rng.choice(((LEADER,), (LEADER,), self.plan.node_ids))
            at_s, kind = rng.uniform(2.5, 3.5), rng.choice(self.profile.kinds)
            return [Fault(at_s, kind, nodes, self.plan.storm_s)]
        while True:
            if self.profile.gap_s is None:
                self.now_s += rng.choice((rng.uniform(0.001, 0.06), rng.uniform(0.05, 1.2)))
            else:
                self.now_s += rng.uniform(*self.profile.gap_s)
            if self.now_s >= self.plan.storm_s:
                return self.faults
            kind = rng.choice(self.profile.kinds)
            if rng.random() < self.profile.heal:
                kind = "heal"
            self.faults.append(self.draw(kind))

    def draw(self, kind: str) -> Fault:
        """Return a random fault of this kind at `now_s`."""
        down_s = self.rng.uniform(*self.rng.choice(_DOWN_S))
        return Fault(self.now_s, kind, self._nodes(kind), self._amount(kind), down_s)

    def _nodes(self, kind: str) -> tuple[str, ...]:
        rng, ids = self.rng, self.plan.all_ids
        first, second = rng.sample(ids, 2)
        match kind:
            case "heal" | "flood" | "half_open":
                return ()
            case "cut" | "one_way" | "reset" | "slow":
                return (first, second)
            case "split":
                return tuple(node for node in ids if rng.random() < 0.5)
            case "kill_leader":
                return (LEADER, first) if rng.random() < 0.5 else (LEADER,)
            case "kill_all" | "power_cut_all":
                return tuple(node for node in ids if rng.random() < 0.85)
            case _:
                return (rng.choice((first, first, LEADER)),)

    def _amount(self, kind: str) -> float:
        rng = self.rng
        match kind:
            case "slow":
                return rng.uniform(5, 60)
            case "kill_at_write" | "kill_at_send" | "power_at_write":
                return rng.randint(0, 12)
            case "flood":
                return rng.randint(10, 60)
            case "slow_disk":
                return rng.choice((0.001, 0.01, 0.05, 0.3))
            case "disk_full":
                return rng.choice((0.3, 1.0, 2.0))
            case "bit_rot":
                return rng.random()
            case "drift":
                return rng.uniform(1 / MAX_RATE, MAX_RATE)
            case "log_slow" | "port_blocked":
                return rng.choice((4.0, 8.0))
            case "lag":
                return rng.uniform(0.1, 0.9)
            case "stall":
                return rng.choice((0.1, 0.5, 2.0))
            case _:
                return rng.choice((1.0, 2.5, 4.0)) if kind in STORES else 0.0
