"""Checks of steps and effects."""

from __future__ import annotations

from chaos.conformance.checks.base import (
    check,
    continue_without_lease,
    happens_within,
    lose_a_reply,
)
from chaos.conformance.trial import Trial
from coord.client import JournalState


@check("steps", "steps", "A recorded step returns its own outcome, and does not run again.")
async def step_replay(trial: Trial) -> None:
    task = await trial.submit("steps")
    outcomes = [(await trial.report(task, "step", number)).answer() for number in (1, 2)]
    await trial.report(task, "step", 3)
    await trial.worker.crash()
    outcomes.append((await trial.report(task, "step", 3, of="after a crash in it")).answer())
    await trial.result(task, outcomes)


@check("steps", "steps", "The next attempt repeats a failed step, and none that succeeded.")
async def step_retry(trial: Trial) -> None:
    task = await trial.submit("steps")
    outcomes = [(await trial.report(task, "step", 1)).answer()]
    (await trial.report(task, "step", 2)).fail()
    for number in (2, 3):
        report = await trial.report(task, "step", number, of="after step 2 failed")
        outcomes.append(report.answer())
    await trial.result(task, outcomes)


@check("steps", "steps", "A handler sees a step's outcome only after the cluster has stored it.")
async def stale_step(trial: Trial) -> None:
    task = await trial.submit("steps")
    await continue_without_lease(trial, await trial.report(task, "step", 1))


@check("effects", "effects", "A finished effect returns its outcome, and does not run again.")
async def effect_replay(trial: Trial) -> None:
    task = await trial.submit("effect")
    (await trial.report(task, "before")).answer()
    outcome = (await trial.report(task, "effect")).answer()
    await trial.report(task, "after", outcome)
    await trial.worker.crash()
    (await trial.report(task, "before")).answer()
    (await trial.report(task, "after", outcome, of="after a crash")).answer()
    await trial.result(task, outcome)


@check("effects", "effects", "An effect that began and has no outcome does not run again.")
async def interrupted_effect(trial: Trial) -> None:
    task = await trial.submit("effect")
    (await trial.report(task, "before")).answer()
    await trial.report(task, "effect")
    await trial.worker.crash()
    (await trial.report(task, "before")).answer()
    (await trial.report(task, "after", "unknown", of="after a crash in the effect")).answer()
    await trial.result(task, "unknown")


@check("effects", "effects", "An effect starts only after the cluster has accepted its beginning.")
async def stale_effect(trial: Trial) -> None:
    task = await trial.submit("effect")
    await continue_without_lease(trial, await trial.report(task, "before"))


@check("effects", "sequences-and-retries", "An unanswered write is repeated with its sequence.")
async def lost_journal_reply(trial: Trial) -> None:
    async def scenario(wait_s: float) -> bool:
        async def has_begun() -> bool:
            entries = await trial.client.journal.read(task)
            return any(entry.state is JournalState.EFFECT_BEGUN for entry in entries)

        task = await trial.submit("effect")
        before = await trial.report(task, "before")
        async with trial.worker.losing_replies():
            before.answer()
            is_lost = await happens_within(wait_s, has_begun)
        effect = await trial.report(task, "effect", of="although the reply to its write was lost")
        outcome = effect.answer()
        (await trial.report(task, "after", outcome)).answer()
        await trial.result(task, outcome)
        return is_lost

    await lose_a_reply(scenario)
