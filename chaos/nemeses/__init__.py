"""The nemeses by name."""

from __future__ import annotations

from chaos.nemeses.agents import AgentDrain, AgentKill, AgentPartition, AgentZombie
from chaos.nemeses.base import Nemesis
from chaos.nemeses.clocks import MonotonicDrift, MonotonicJump, WallDrift, WallJump
from chaos.nemeses.disks import (
    Damage,
    FailingSyncs,
    FsPowerCut,
    FullDisk,
    PowerCut,
    SlowDisk,
    TornWrite,
)
from chaos.nemeses.leadership import Transfer
from chaos.nemeses.members import Members
from chaos.nemeses.network import Bandwidth, ClientPort, Delay, HalfOpen, Loss, Partition, Resets
from chaos.nemeses.processes import (
    Failover,
    Kill,
    KillAll,
    LongPause,
    LostMinority,
    Pause,
    Restart,
    RollingRestart,
)
from chaos.nemeses.replay import LongReplay
from chaos.nemeses.snapshots import Snapshots
from chaos.nemeses.stores import FullStore, StalledStore
from chaos.nemeses.values import ValueCrash, ValueDamage

# To add a nemesis, write a module for it and add a line here.
NEMESES: dict[str, type[Nemesis]] = {
    nemesis.name: nemesis
    for nemesis in (
        Kill,
        KillAll,
        Failover,
        LostMinority,
        Restart,
        RollingRestart,
        Pause,
        LongPause,
        Partition,
        Delay,
        Loss,
        Bandwidth,
        Resets,
        HalfOpen,
        ClientPort,
        Transfer,
        Members,
        Snapshots,
        SlowDisk,
        FullDisk,
        StalledStore,
        FullStore,
        LongReplay,
        FailingSyncs,
        PowerCut,
        FsPowerCut,
        TornWrite,
        Damage,
        ValueDamage,
        ValueCrash,
        WallJump,
        WallDrift,
        MonotonicJump,
        MonotonicDrift,
        AgentKill,
        AgentZombie,
        AgentPartition,
        AgentDrain,
    )
}
