"""A deploy for workers that pin releases, also as the fix for a dead run. These need workers of
their own, so they are not a part of the catalog."""

from itertools import product

import pytest

from agentnode import minutes
from coord.client.diagnosis.latest import retry_latest
from tests.combination.cases import is_possible
from tests.combination.catalog import EVENTS, FEATURES, ORIGINS
from tests.combination.events.outage import Retry
from tests.combination.parts import Event
from tests.combination.program import Program
from tests.combination.trial import Trial
from tests.combination.verdict import judge
from tests.support.offline import checked
from tests.support.releases import Keeper, release_of


class Edit(Event):
    name = "deploy"  # the laws and features allow it what they allow a deploy

    async def strike(self):
        trial = self.trial
        old, trial.program = trial.workers, Program(trial, "second")
        report = await checked(self.client, trial.program.agent)
        assert report.is_safe, report.groups
        assert report.counts["behind"] or report.counts["skipped"]  # its releases have no files
        trial.workers = trial.start_workers(trial.program)
        await trial.cluster.advance(1)
        await old.stop()

    async def took_effect(self):
        calls = [one for one in self.trial.model.calls if one.task_id == self.call.task_id]
        has_stayed = calls[calls.index(self.call) + 1].release == "first"
        return has_stayed and self.trial.model.calls[-1].release == "second"


class RetryLatest(Retry):
    """The operator deploys a fix, and retries the outermost dead task with `--latest`."""

    async def resume(self):
        trial = self.trial
        if trial.program.release == "first":
            old, trial.program = trial.workers, Program(trial, "second")
            trial.workers = trial.start_workers(trial.program)
            await trial.cluster.advance(1)
            await old.stop()
        dead = [name for name, task in self.run.tasks.items() if task.state.name == "DEAD"]
        await retry_latest(self.client, dead[0])

    async def took_effect(self):
        calls = [one for one in self.trial.model.calls if one.order == self.call.order]
        return await super().took_effect() and calls[-1].release == "second"


def cases(event="deploy"):
    for origin in ORIGINS:
        for feature in [one for one in FEATURES if one != "versions"]:
            names = [*dict.fromkeys([origin, feature, event])]
            if is_possible([*names, *ORIGINS[origin].brings]):
                is_quick = (origin, feature) in {("mailbox", "effect"), ("node", "children")}
                marks = [pytest.mark.slow] + [pytest.mark.long] * (not is_quick)
                yield pytest.param("+".join(names), marks=marks)


@pytest.mark.parametrize("case", list(cases()))
async def test_runs_stay_on_their_release(case, monkeypatch):
    monkeypatch.setitem(EVENTS, "deploy", Edit)
    await judge_with_releases(case, monkeypatch)


@pytest.mark.parametrize("case", list(cases("retry")))
async def test_a_dead_run_continues_on_the_latest_release(case, monkeypatch):
    monkeypatch.setitem(EVENTS, "retry", RetryLatest)
    await judge_with_releases(case, monkeypatch)


def other_events():
    for origin, event in product(ORIGINS, EVENTS):
        names = [*dict.fromkeys([origin, "children", event])]
        if event != "deploy" and is_possible([*names, *ORIGINS[origin].brings]):
            is_quick = (origin, event) == ("node", "restore")
            marks = [pytest.mark.slow] + [pytest.mark.long] * (not is_quick)
            yield pytest.param("+".join(names), marks=marks)


@pytest.mark.parametrize("case", list(other_events()))
async def test_pinned_runs_obey_the_laws_in_other_events(case, monkeypatch):
    await judge_with_releases(case, monkeypatch)


async def judge_with_releases(case, monkeypatch):
    keeper = Keeper(None)

    def start_workers(trial, program):
        keeper.cluster, own = trial.cluster, release_of(program.agent, program.release)
        options = {"slots": 250, "name": program.release, "lease_ttl_ms": minutes(10)}
        return keeper.work(program.agent, own, **options)

    monkeypatch.setattr(Trial, "start_workers", start_workers)
    monkeypatch.setattr("agentnode.releases.store._POLL_S", 600)  # a trial takes hours
    with keeper.patch:
        verdict = await judge(case)
    assert verdict.passed, verdict.report()
