"""Checks of sleeps, signals, approvals and children, and of replays that take another path."""

from __future__ import annotations

import time

from chaos.conformance.checks.base import check
from chaos.conformance.trial import HOUR_MS, MismatchError, Trial, shown
from coord.client import TaskApproval, TaskState

NAP_MS = 400
_CHANGED = "A replay that contradicts the journal parks the run before it does anything new."


@check("sleeps", "waits", "A sleep suspends the task, and lasts until its deadline.")
async def sleep(trial: Trial) -> None:
    await trial.state(await trial.submit("nap", HOUR_MS), TaskState.SUSPENDED, of="for an hour")
    began = time.monotonic()
    task = await trial.submit("nap", NAP_MS)
    report = await trial.report(task, "awake")
    slept_ms = round((time.monotonic() - began) * 1_000)
    if slept_ms < NAP_MS * 0.9:  # cluster time is not exactly this machine's
        raise MismatchError(f"a sleep of {NAP_MS} ms", f"it ended after {slept_ms} ms")
    await trial.result(task, report.answer())


@check("signals", "waits", "Each wait consumes one signal, in order, and a replay gets the same.")
async def signal_order(trial: Trial) -> None:
    tasks, received = trial.client.tasks, ["early", {"late": True}]
    task = await trial.submit("listen", HOUR_MS)
    start = await trial.report(task, "start")
    await tasks.signal(task, "go", received[0])
    start.answer()
    await trial.state(task, TaskState.SUSPENDED, of="in its second wait")
    await tasks.signal(task, "go", received[1])
    await _replay_after_another_signal(trial, task, received)


@check("signals", "waits", "A wait that has timed out also times out in a replay.")
async def signal_timeout(trial: Trial) -> None:
    task = await trial.submit("listen", 50)
    (await trial.report(task, "start")).answer()
    await _replay_after_another_signal(trial, task, ["timeout", "timeout"])


@check("approvals", "waits", "A handler passes an approval only after it was granted.")
async def granted_approval(trial: Trial) -> None:
    task = await trial.submit("review")
    draft = (await trial.report(task, "draft")).answer()
    content = await trial.client.tasks.approval_content(await _pending(trial, task))
    if content != draft:
        raise MismatchError(f"a request to approve {shown(draft)}", f"it shows {shown(content)}")
    await trial.client.tasks.decide(task, "review", approve=True, by="Ada")
    await trial.result(task, (await trial.report(task, "publish", draft)).answer())


@check("approvals", "waits", "A handler learns that its request was rejected.")
async def rejected_approval(trial: Trial) -> None:
    task = await trial.submit("review")
    (await trial.report(task, "draft")).answer()
    await _pending(trial, task)
    await trial.client.tasks.decide(task, "review", approve=False, by="Ada")
    await trial.result(task, "rejected by Ada")


@check("children", "waits", "A call submits one child, however often the parent is replayed.")
async def child_replay(trial: Trial) -> None:
    task = await trial.submit("parent", "work")
    child = await trial.report(task, "work", of="from the child")
    await trial.state(task, TaskState.SUSPENDED, of="while its child runs")
    result = child.answer()
    (await trial.report(task, "after", result, of="from the parent")).fail()
    (await trial.report(task, "after", result, of="in the parent's next attempt")).answer()
    await trial.result(task, result)


@check("children", "waits", "A child's failure is raised in its parent.")
async def child_failure(trial: Trial) -> None:
    task = await trial.submit("parent", "refuse")
    (await trial.report(task, "after", "failed", of="from the parent")).answer()
    await trial.result(task, "failed")


@check("replay", "changed-code", _CHANGED)
async def skipped_approval(trial: Trial) -> None:
    trial.ledger.standing["plan"] = "review,publish"
    task = await trial.submit("planned")
    await _change_plan(trial, task, "publish", approve=False)


@check("replay", "changed-code", _CHANGED)
async def replaced_effect(trial: Trial) -> None:
    trial.ledger.standing["plan"] = "card,review"
    task = await trial.submit("planned")
    (await trial.report(task, "card")).answer()
    await _change_plan(trial, task, "transfer,review", approve=True)


async def _replay_after_another_signal(trial: Trial, task: str, received: object) -> None:
    after = await trial.report(task, "after", received)
    await trial.client.tasks.signal(task, "go", "too late")
    after.fail()
    (await trial.report(task, "after", received, of="in the next attempt")).answer()
    await trial.result(task, received)


async def _pending(trial: Trial, task: str) -> TaskApproval:
    await trial.state(task, TaskState.SUSPENDED, of="until its approval is decided")
    pending = await trial.client.tasks.approvals(task)
    if [one.name for one in pending] != ["review"]:
        found = shown([one.name for one in pending])
        raise MismatchError('one pending approval named "review"', f"the pending ones are {found}")
    return pending[0]


async def _change_plan(trial: Trial, task: str, plan: str, *, approve: bool) -> None:
    """Resume a run that waits for its approval on a worker with another plan, as after a deploy."""

    async def is_parked() -> bool:
        return bool((await trial.client.tasks.get(task)).parked)

    await _pending(trial, task)
    trial.ledger.standing["plan"] = plan
    await trial.worker.crash()
    await trial.client.tasks.decide(task, "review", approve=approve, by="Ada")
    await trial.until(f"the run to park under the plan {shown(plan)}", is_parked, task)
