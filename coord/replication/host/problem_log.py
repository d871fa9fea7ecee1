"""The log lines about elections, and about problems of a node and of the other members, once for
each change."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

from coord.common.ratelimit import LogLimiter
from coord.replication.port import Role
from coord.replication.raft.replica import Replica

JOIN_PATIENCE_S = 1.0  # joining takes no longer if all members are up


class ProblemLog:
    """A periodic look at a replica for problems to report.

    `clock` counts seconds. Messages of peers can make a problem come and go, so `limiter` bounds
    how often it is reported."""

    def __init__(self, log: Any, limiter: LogLimiter, clock: Callable[[], float]) -> None:
        self._log = log
        self._limiter = limiter
        self._clock = clock
        self._waits_for = ""
        self._waits_since = 0.0
        self._wait_reported = False
        self._problem = ""  # with the members' states, as logged last
        self._snapshot_problem = ""  # as logged last
        self._value_problem = ""  # as logged last
        self._faults: Mapping[str, str] = {}  # as logged last
        self._is_unreachable = self._clock_is_wrong = self._is_disputed = False  # as logged last
        self._stood_term = self._led_term = 0  # the latest candidacy; the term while it leads

    def role_changed(self, replica: Replica) -> None:
        """Report why this node stepped down or stands for election. To be called at every change
        of role or term, because an election or a shutdown can be over before the next tick."""
        role, term = replica.engine.role, replica.engine.term
        led_term, self._led_term = self._led_term, term if role is Role.LEADER else 0
        if led_term not in (0, self._led_term):
            why = replica.leading.stepped_down_because
            self._limiter.log(self._log.info, "leader_stepped_down", term=led_term, why=why)
        if role is not Role.FOLLOWER and term != self._stood_term and replica.electorate.peers:
            why = replica.context.election.stood_because
            self._limiter.log(self._log.info, "election_started", term=term, why=why)
        if role is not Role.FOLLOWER:
            self._stood_term = term

    def look_at(self, replica: Replica) -> None:
        """Report new problems. To be called at every tick."""
        self._report_joining(replica.own_join.waits_for)
        self._report_states(replica.state_check.problem)
        self._report_snapshots(replica.snapshots.problem)
        self._report_values(replica.upkeep.problem)
        self._report_stores(replica.health.faults)
        if not replica.vitals.is_stopping():  # the port closes before the last calls have finished
            self._report_port(is_unreachable=replica.vitals.is_unreachable)
        self._report_clock(replica.vitals.clock_error_ms)
        self._report_dispute(is_disputed=replica.vitals.clock.disputed_for_ms() is not None)

    def _report_port(self, *, is_unreachable: bool) -> None:
        if is_unreachable == self._is_unreachable:
            return
        self._is_unreachable = is_unreachable
        if is_unreachable:
            why = (
                "most nodes cannot connect to this node's client address; check its firewall and "
                "its `listen` setting"
            )
            self._limiter.log(self._log.warning, "client_port_unreachable", why=why)
        else:
            self._limiter.log(self._log.info, "client_port_reachable_again")

    def _report_clock(self, error_ms: int) -> None:
        if bool(error_ms) == self._clock_is_wrong:
            return
        self._clock_is_wrong = bool(error_ms)
        if error_ms:
            why = (
                f"this machine's clock is {abs(error_ms) / 1000:,.0f} s "
                f"{'ahead of' if error_ms > 0 else 'behind'} a majority of the nodes, so this node "
                "uses their time; synchronize the clock with NTP"
            )
            self._limiter.log(self._log.warning, "clock_wrong", why=why)
        else:
            self._limiter.log(self._log.info, "clock_no_longer_overruled")

    def _report_dispute(self, *, is_disputed: bool) -> None:
        if is_disputed == self._is_disputed:
            return
        self._is_disputed = is_disputed
        if is_disputed:
            why = (
                "no majority of the voters agrees on the time, so schedules may run late and valid "
                "tokens may be refused; run `coord doctor`, and synchronize the clocks with NTP"
            )
            self._limiter.log(self._log.warning, "time_disputed", why=why)
        else:
            self._limiter.log(self._log.info, "time_no_longer_disputed")

    def _report_stores(self, faults: Mapping[str, str]) -> None:
        """Report each change in the faults of the node's stores."""
        if faults == self._faults:
            return
        self._faults = faults
        if faults:
            stores = ", ".join(f"{name}: {fault}" for name, fault in faults.items())
            self._limiter.log(self._log.warning, "disk_unhealthy", stores=stores)
        else:
            self._limiter.log(self._log.info, "disk_healthy_again")

    def _report_joining(self, why: str) -> None:
        """Report once why this node does not vote yet, if it takes a while."""
        now = self._clock()
        if why != self._waits_for:
            self._waits_for, self._waits_since = why, now
            self._wait_reported = False
        if why and not self._wait_reported and now - self._waits_since >= JOIN_PATIENCE_S:
            self._wait_reported = True
            self._limiter.log(self._log.warning, "replica_does_not_vote_yet", why=why)

    def _report_states(self, problem: str) -> None:
        """Report once what is wrong with the states of the members."""
        if problem == self._problem:
            return
        self._problem = problem
        if problem:
            self._limiter.log(self._log.error, "replica_states_differ", why=problem)
        else:
            self._limiter.log(self._log.info, "replica_states_agree_again")

    def _report_snapshots(self, problem: str) -> None:
        """Report once for each attempt why no snapshot can be taken."""
        if problem == self._snapshot_problem:
            return
        self._snapshot_problem = problem
        if problem:
            self._log.error("replica_snapshot_failed", why=problem)
        else:
            self._log.info("replica_snapshot_taken_again")

    def _report_values(self, problem: str) -> None:
        """Report once that values are missing, and once that they are complete again."""
        if problem == self._value_problem:
            return
        self._value_problem = problem
        if problem:
            self._limiter.log(self._log.error, "values_missing", why=problem)
        else:
            self._limiter.log(self._log.info, "values_complete_again")
