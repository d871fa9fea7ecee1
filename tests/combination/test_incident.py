"""Every law holds while the model returns HTTP 500 to tasks that have no retry policy."""

import asyncio

import pytest

from tests.combination.cases import covering
from tests.combination.catalog import EVENTS
from tests.combination.parts import Event
from tests.combination.verdict import judge

pytestmark = pytest.mark.slow

# This event is not in the catalog, because it runs every case without the usual retry policy.
CASES = sorted({one.rpartition("+")[0] for one in covering(2)})
QUICK = ["child+budget+effect", "mailbox+output"]


class Incident(Event):
    """All calls fail for seven minutes, which would use up three attempts."""

    name = "incident"
    max_attempts = 0

    async def strike(self):
        self.trial.model.has_incident = True
        await asyncio.sleep(7 * 60)
        self.trial.model.has_incident = False

    async def took_effect(self):
        has_died = any(task.state.name == "DEAD" for task in self.trial.work)
        return self.call.outcome == "HTTP 500" and not has_died


@pytest.fixture(autouse=True)
def _event(monkeypatch):
    monkeypatch.setitem(EVENTS, Incident.name, Incident)


@pytest.mark.parametrize(
    "case", [*QUICK, *(pytest.param(one, marks=pytest.mark.long) for one in CASES)]
)
async def test_no_run_dies(case):
    verdict = await judge(f"{case}+incident")
    assert not verdict.broken, verdict.report()
    assert "incident" not in verdict.unused  # test_combinations.py checks that of the other parts


async def test_runs_die_if_the_error_is_not_recognized(monkeypatch):
    monkeypatch.setattr("agentnode.runners.incidents.is_incident", lambda error: False)
    verdict = await judge("submit+incident")
    assert verdict.broken
