"""Generated runs that the last release has begun under its default rules end correctly with the
reader, or are parked, and that release can finish them whenever it gets them back."""

import pytest

from agentnode.replay.reader.past import DefaultPast
from agentnode.replay.reader.slots import Slots
from agentnode.replay.strict.application import Application
from tests.edit_search.oracle.library import remove_files
from tests.support import upgrade_trials
from tests.support.old_build import LAST_COMMIT, extract, why_missing

pytestmark = pytest.mark.slow

PROGRAMS = (
    "tests.edit_search.oracle.",
    *(f"tests.support.{one}" for one in ("handler_programs", "replay_trials", "upgrade_trials")),
)
SEEDS = (*range(10), 49)
PARKED = {("Story", 49)}  # it has acted on a failure that the default rules retry


@pytest.fixture(scope="module")
def release(tmp_path_factory):
    if why := why_missing(LAST_COMMIT):
        pytest.skip(why)
    yield extract(LAST_COMMIT, tmp_path_factory.mktemp("release"))
    remove_files()


@pytest.fixture(autouse=True)
def only_the_programs_modules(monkeypatch):
    """The search for objects that outlive a run is bounded, so its result depends on the size of
    the application. The release's process lacks the other tests that this one has imported."""
    namespaces = Application._namespaces

    def of_programs(self):
        own, *others = namespaces(self)
        return iter([own, *(one for one in others if one["__name__"].startswith(PROGRAMS))])

    monkeypatch.setattr(Application, "_namespaces", of_programs)


@pytest.fixture(scope="module")
def begun(release):
    return upgrade_trials.begin(release, SEEDS)


async def continued(release, trials):
    """Return the trials that were parked, after checking all."""
    upgraded = [await upgrade_trials.upgrade(one) for one in trials]
    assert {one.state is None for one in upgraded} == {True, False}, "each side finishes some"
    ended = upgrade_trials.finish(release, upgraded)
    assert not [(type(one).__name__, one.seed, one.faults) for one in ended if one.faults]
    return {(type(one).__name__, one.seed) for one in ended if one.parked}


async def test_runs_finish_after_an_upgrade_and_after_a_rollback(release, begun):
    assert await continued(release, begun) == PARKED


@pytest.mark.long
@pytest.mark.timeout(1_800)
async def test_many_runs_finish_or_are_parked(release):
    trials = upgrade_trials.begin(release, range(300))
    assert len(await continued(release, trials)) < len(trials) / 20


def lose_entries(monkeypatch):
    """No call without a key gets its entry, and the judge knows no record."""
    init = Slots.__init__

    def without_slots(self, history, recorded, *rest):
        init(self, history, (), *rest)

    monkeypatch.setattr(Slots, "__init__", without_slots)
    monkeypatch.setattr(DefaultPast, "_excuse_abandoned", lambda self: self.records.clear())


async def test_the_trials_notice_a_planted_bug(begun, monkeypatch):
    lose_entries(monkeypatch)
    for trial in begun:
        found = await upgrade_trials.upgrade(trial, to_the_end=True)
        if found.faults or (found.parked and (type(found).__name__, found.seed) not in PARKED):
            return
    pytest.fail("every run has ended correctly")
