"""Each rule that the model in tests/model needs, taken out of the real code. The scenario that was
made from the model's counterexample must catch it. Scenarios also guard two related rules."""

from __future__ import annotations

from typing import Final

from scripts.lib.mutate.mutant import Mutant, mutant

_RAFT: Final = "coord/replication/raft"
_PROTOCOL: Final = f"{_RAFT}/membership/join_protocol.py"
_RULES: Final = f"{_RAFT}/membership/join_rules.py"
_SCENARIOS: Final = "tests/scenario/test_raft_scenarios.py"

MUTANTS: Final[tuple[Mutant, ...]] = (
    mutant(
        "without-admission",
        f"{_RAFT}/leading.py",
        "return index <= self._engine.commit_index",
        "return True",
        _SCENARIOS,
    ),
    mutant(
        "admission-outlives-its-directory",
        f"{_RAFT}/leading.py",
        "if asked == nonce:",
        "if asked is not None:",
        _SCENARIOS,
    ),
    mutant(
        "snapshot-with-uncommitted-members",
        f"{_RAFT}/snapshots/exchange.py",
        "membership = self._log.memberships.at(index)",
        "membership = self._log.memberships.latest",
        _SCENARIOS,
    ),
    mutant(
        "without-adopt-term",
        _RULES,
        "return Follow(max(admitted_in))",
        "return Follow(0)",
        _SCENARIOS,
    ),
    mutant(
        "without-catch-up",
        _RULES,
        'return Wait("copying the log; this node will vote once it has all committed entries")',
        "return BeginToVote()",
        _SCENARIOS,
    ),
    mutant(
        "without-fixed-goal",
        _PROTOCOL,
        "goal = told if self._goal is None else self._goal",
        "goal = told",
        _SCENARIOS,
    ),
    mutant(
        "without-confirm",
        _PROTOCOL,
        "self._unconfirmed[peer_id] = now",
        "del self._unconfirmed[peer_id]",
        _SCENARIOS,
    ),
    mutant("without-record", _PROTOCOL, "next(filter(None, records), ())", "()", _SCENARIOS),
    mutant(
        "without-guests",
        f"{_RAFT}/membership/known_peers.py",
        "if not is_alone and self._leader_id() is None:",
        "if False:",
        _SCENARIOS,
    ),
    mutant(
        "without-hold",
        f"{_RAFT}/progress.py",
        "if peer_id in self._electorate.learners and engine.commit_index < engine.own_term_index:",
        "if False:",
        _SCENARIOS,
    ),
    mutant(
        "without-permission",
        _RULES,
        "if may_found or any(answers[peer].founders for peer in peers):",
        "if True:",
        _SCENARIOS,
    ),
    mutant("without-listen", _RULES, "    if callers:", "    if False:", _SCENARIOS),
    mutant(
        "without-incarnations",
        _RULES,
        "{self_id: own.incarnation, **_incarnations(peers, answers)}",
        "dict.fromkeys(known.voters, 1)",
        _SCENARIOS,
    ),
    mutant(
        "without-history-id",
        f"{_RAFT}/replica.py",
        "check_history(message, history_id)",
        "pass",
        _SCENARIOS,
    ),
    mutant("without-abandon", _PROTOCOL, "replace(admitted, founders=())", "admitted", _SCENARIOS),
)
