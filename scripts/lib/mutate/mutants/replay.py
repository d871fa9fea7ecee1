"""Bugs in the replay of durable calls."""

from __future__ import annotations

from typing import Final

from scripts.lib.mutate.mutant import Mutant, mutant

_PROGRAMS: Final = "tests/property/test_replay_programs.py"
_IDENTITY: Final = "tests/unit/agentnode/replay/test_replay_identity.py"
_JUDGE: Final = "agentnode/replay/strict/judge.py"
_VERDICTS: Final = "tests/scenario/test_judge_scenarios.py"
_FAILURES: Final = "tests/unit/agentnode/replay/test_replay_failures.py"

MUTANTS: Final[tuple[Mutant, ...]] = (
    mutant("strict-forgets-an-open-call", _JUDGE, "        yield from self._open\n", "", _VERDICTS),
    mutant("strict-replays-out-of-order", _JUDGE, "(queue[0] is record and", "(", _VERDICTS),
    mutant(
        "strict-retry-overtakes-a-refund",
        _JUDGE,
        " and functions.issuperset(one.function for one in actions)",
        "",
        _VERDICTS,
    ),
    mutant(
        "keep-runs-a-call-before-an-approval",
        _JUDGE,
        "Keep.NOTHING if is_guarded or (",
        "Keep.NOTHING if (",
        _VERDICTS,
    ),
    mutant(
        "keep-skips-a-decision",
        _JUDGE,
        "Difference(record, call, Keep.NOTHING if record.is_decision else Keep.SKIP)",
        "Difference(record, call, Keep.SKIP)",
        _VERDICTS,
    ),
    mutant(
        "caught-failure-runs-again",
        "agentnode/replay/calls/coroutines.py",
        "if not is_failure or not self._run.is_recording:",
        "if is_failure or not self._run.is_recording:",
        _PROGRAMS,
    ),
    mutant(
        "cancelled-step-succeeds-on-replay",
        "agentnode/replay/calls/coroutines.py",
        "            await self._record_cancellation()\n",
        "            pass\n",
        _PROGRAMS,
    ),
    mutant(
        "unfinished-effect-runs-again",
        "agentnode/replay/journal/effects.py",
        "if known and not self._is_unused(entry):",
        "if False:",
        f"{_PROGRAMS}::test_programs_interrupted_at_random_points",
    ),
    mutant(
        "escaped-failure-is-replayed",
        "agentnode/replay/journal/history.py",
        "failure_id(key) in listed or",
        "False or",
        _FAILURES,
    ),
    mutant(
        "nested-steps-share-their-count",
        "agentnode/replay/journal/slots.py",
        "self.identity if self.named else self.label",
        "self.identity",
        _IDENTITY,
    ),
)
