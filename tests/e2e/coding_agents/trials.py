"""What a fleet goes through, with any agent. `python -m` runs one, as `TRIAL AGENT FOLDER`."""

from __future__ import annotations

import asyncio
import sys
from pathlib import Path

from tests.e2e.coding_agents.lab import BUDGET, PLENTY, Lab, open_lab, until
from tests.e2e.coding_agents.ledger import Ledger
from tests.e2e.coding_agents.model import ANSWER


def change(job: str) -> str:
    return f"Run `record {job} && echo {job} >> CHANGELOG.md`"


async def six_faults(lab: Lab) -> tuple[Ledger, list[str]]:
    """Return the ledger, and the requests that the person has rejected."""
    await lab.submit("alpha", f"{change('alpha')} twice")
    await lab.waiting("alpha")
    await until(lambda: not lab.workspaces_in_use(), "the waiting agent to have no process")
    assert not (await lab.client.tasks.get(lab.tasks["alpha"])).session_id

    await _kill_leader_during_an_approved_call(lab)
    rejected = await lab.reject_the_rest("alpha")
    await _spend_the_budget(lab)
    lab.model.stall_next = True
    await lab.say("alpha", "Run `echo half >> CHANGELOG.md && record slow`")
    await until(lambda: "alpha" in lab.model.stalled, "the model to begin its reply")
    # Meanwhile the worker reports alpha's request. One that it has not reported is never charged.
    await _cancel_during_a_reply(lab)
    rejected += await _lose_workers(lab)
    await _merge_with_a_conflict(lab)
    return await lab.close_ledger(), rejected


async def _kill_leader_during_an_approved_call(lab: Lab) -> None:
    (hold := lab.folder / "hold-alpha").touch()
    await lab.approve("alpha")
    await until(lambda: "alpha" in lab.lines("ran"), "the approved call")
    lab.cluster.kill(await asyncio.to_thread(lab.cluster.wait_for_leader))
    hold.unlink()


async def _spend_the_budget(lab: Lab) -> None:
    """It runs out before one turn, and then in the middle of another."""

    async def is_held_back():
        return BUDGET in await lab.coord(f"task explain {lab.tasks['beta']}")

    async def hold_back(allowed: int) -> None:
        async def has_stopped():
            return len(lab.ledger.served) > allowed or await is_held_back()

        await until(has_stopped, "the budget to stop beta")
        lab.ledger.served_without_budget += max(0, len(lab.ledger.served) - allowed)
        await lab.set_budget(PLENTY)

    await lab.set_budget(0)
    before = len(lab.ledger.served)
    await lab.submit("beta", change("beta"))
    await hold_back(before)
    await lab.waiting("beta")
    await lab.set_budget(1)
    before = len(lab.ledger.served)
    await lab.approve("beta")
    await until(lambda: len(lab.ledger.served) > before, "the last request within the budget")
    await hold_back(before + 1)
    await lab.reject_the_rest("beta")


async def _lose_workers(lab: Lab) -> list[str]:
    """One dies with its disk while the model replies, and the next during an approved call."""
    await lab.replace_worker(loses_disk=True)

    (hold := lab.folder / "hold-slow").touch()
    await lab.approve("alpha")
    await until(lambda: "slow" in lab.lines("ran"), "the approved call")
    await lab.replace_worker()
    hold.unlink()
    return await lab.reject_the_rest("alpha")


async def _cancel_during_a_reply(lab: Lab) -> None:
    lab.model.stall_next, others = True, lab.workspaces_in_use()
    await lab.submit("gamma", change("gamma"))
    await until(lambda: "gamma" in lab.model.stalled, "the model to begin its reply")
    assert lab.workspaces_in_use() > others
    await lab.coord(f"task cancel {lab.tasks['gamma']}")
    await until(lambda: "gamma" not in lab.model.stalled, "gamma's request to end")
    await until(lambda: lab.workspaces_in_use() == others, "gamma's processes to end")


async def _merge_with_a_conflict(lab: Lab) -> None:
    """Alpha is ready while beta's tests run."""

    async def has_arrived():
        blockers = (await lab.client.tasks.explain(lab.tasks["alpha"])).blocked_by
        return len(lab.lines("tests")) > 1 or any(one.kind == "lock" for one in blockers)

    (hold := lab.folder / "hold-tests").touch()
    await lab.say("beta", "")
    await until(lambda: lab.lines("tests"), "beta's tests")
    await lab.say("alpha", "")
    await until(has_arrived, "alpha to reach the lock")
    hold.unlink()
    for job in ("beta", "alpha") * 2:
        if await lab.waiting(job):
            await lab.approve(job)  # which resolves the conflict
            await lab.waiting(job)
            await lab.say(job, "")


async def faults(lab: Lab) -> Ledger:
    ledger, rejected = await six_faults(lab)
    assert not ledger.violations(), ledger.violations()
    assert sorted(ledger.merged) == ["alpha", "beta"], ledger.merged
    assert ledger.approved == ["alpha", "beta", "slow"], ledger.approved
    second, interrupted = rejected
    assert "record alpha" in second
    assert "record slow" in interrupted
    assert "its turn was interrupted" in interrupted
    output = await lab.coord(f"task follow {lab.tasks['alpha']}")
    assert "> Resolve the merge conflicts in:\nCHANGELOG.md" in output
    assert output.count("> Job alpha, prompt 2.") == 1
    assert output.count(ANSWER) == 3, output
    return ledger


async def swapped_calls(lab: Lab) -> None:
    """After each approval, the model makes another call than the one that the person saw."""
    await lab.submit("alpha", "Run `record planned` and swap it")
    await lab.approve("alpha")
    (asked_again,) = await lab.reject_the_rest("alpha")
    assert "record swapped" in asked_again
    assert lab.lines("ran") == []

    await lab.say("alpha", "Create `first.txt` and swap it")
    await lab.approve("alpha")
    (asked_again,) = await lab.reject_the_rest("alpha")
    assert "swapped" in asked_again
    await lab.say("alpha", "Create `second.txt`")
    await lab.approve("alpha")
    assert await lab.reject_the_rest("alpha") == []
    await lab.say("alpha", "")
    await lab.waiting("alpha")
    assert (lab.on_branch("first.txt"), lab.on_branch("second.txt")) == ("", "planned\n")


async def lost_history(lab: Lab) -> None:
    """While the job is paused, its transcript loses the last turn. OpenCode loses its database."""
    await lab.submit("delta", "Hello.")
    await lab.waiting("delta")
    await lab.say("delta", "Remember this.")
    await lab.waiting("delta")
    await lab.coord(f"task pause {lab.tasks['delta']}")
    await lab.say("delta", "What did I say?")
    served = len(lab.ledger.served)
    assert "paused" in await lab.coord(f"task explain {lab.tasks['delta']}")
    (lab.folder / "before-start").write_text(
        """find "$HOME" -name '*.jsonl' -exec sed -i '/Remember this/,$d' {} +\n"""
        """find "$HOME" -name 'opencode*.db*' -delete\n"""
    )
    await lab.coord(f"task resume {lab.tasks['delta']}")
    await lab.waiting("delta")
    task = await lab.client.tasks.get(lab.tasks["delta"])
    assert task.finished, "the agent has continued without its history"
    assert "the agent has lost the history" in task.last_error
    assert len(lab.ledger.served) == served


TRIALS = {one.__name__: one for one in (faults, swapped_calls, lost_history)}


async def main(trial: str, agent: str, folder: str) -> None:
    async with open_lab(Path(folder), agent, nodes=3 if trial == "faults" else 1) as lab:
        await TRIALS[trial](lab)


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
