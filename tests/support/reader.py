"""Lets the frozen handlers of tests/compat, which are not strict, resume through the reader."""

from __future__ import annotations

import pytest

from agentnode.base.outcome import Outcome, Unhandled
from agentnode.replay import choosing
from agentnode.replay.reader.parts import REMEDY, ReaderParking


def through_reader(monkeypatch: pytest.MonkeyPatch) -> dict[str, str]:
    """Continue every default journal as a strict handler would. If that parks a run, give its
    handler back to the default rules. Return the reasons for parking, by the handler's name."""
    parked: dict[str, str] = {}
    verdict = ReaderParking.verdict

    def rule_set(strict, source, handler, recorded):
        reads = recorded is False and handler.__name__ not in parked
        return choosing.rule_set(strict or reads, source, handler, recorded)

    async def hand_back(self: ReaderParking, outcome: Outcome) -> Unhandled | None:
        found = await verdict(self, outcome)
        if found is None or found.delay_ms:
            return found
        assert found.reason.endswith(REMEDY)
        parked[self._run.rules.application.handler.__name__] = found.reason
        return Unhandled(found.reason, delay_ms=1)

    monkeypatch.setattr("agentnode.runners.in_process.rule_set", rule_set)
    monkeypatch.setattr(ReaderParking, "verdict", hand_back)
    return parked


def check_parked(parked: dict[str, str], expected: dict[str, str]) -> None:
    """Check that exactly these handlers were parked, each for a reason with these words."""
    assert parked.keys() == expected.keys(), parked
    for name, words in expected.items():
        assert words in parked[name]
