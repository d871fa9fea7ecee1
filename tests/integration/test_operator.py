"""An operator who knows only that a fix is deployed repairs runs with the commands that
`coord task explain` prints. The workers are real processes, and files are the outside ledger."""

import asyncio
import json
import os
import re
from collections import Counter
from contextlib import AsyncExitStack, asynccontextmanager
from itertools import combinations, product
from pathlib import Path

import pytest

from coord.client import Client, TaskState
from tests.support.agent_processes import agent
from tests.support.pages import Shell
from tests.support.rpc import local_node

pytestmark = [pytest.mark.integration, pytest.mark.slow]

APP = Path(__file__).parents[1] / "support" / "repair_app.py"
MATRIX = [
    *product(
        ["root", "child", "node", "subflow", "mailbox", "cleanup"],
        # "arguments" are those of the step that fails, and "recorded" those of an earlier one.
        ["body", "arguments", "recorded", "between", "effect"],
        ["pinned", "unpinned"],
        ["unlocked", "locked", "taken"],  # another holder takes the lock while the run is dead
        ["workspace", "plain"],
    )
]
LEDGER = ["announce", "fetch", "configure linux", "build c1", "push master", "done"]
COMMAND = re.compile(r"'(coord [^']+)'")
# The conditions in the advice that are true for this operator.
APPLIES = ("if you have fixed", "if the changed calls must run again", "if the block may be")
# By case: what to replace in the printed advice, and how the operator's checks must then fail.
WRONG_ADVICE = {
    "root-body-pinned-unlocked-plain-1": (" --latest", "", "needs a third command"),
    "root-recorded-unpinned-unlocked-plain-2": ("--rerun", "--keep", "needs a third command"),
    "root-body-unpinned-taken-plain-3": ("(fetch)", "", "repeated without notice"),
    "root-between-unpinned-unlocked-plain-4": ("only you can decide", "", "does not say who"),
}


def covering_pairs():
    left, sample = {pair for one in MATRIX for pair in combinations(one, 2)}, []
    while left:
        sample.append(max(MATRIX, key=lambda one: len(left.intersection(combinations(one, 2)))))
        left.difference_update(combinations(sample[-1], 2))
    return sample


async def until(condition):
    async with asyncio.timeout(180):
        while not await condition():  # noqa: ASYNC110
            await asyncio.sleep(0.2)


@asynccontextmanager
async def deployed(client, base, *, fixed):
    async def has_workers(count):
        workers = await client.workers.list()  # one is listed before it has offered its types
        return len(workers) == count and all(one.types for one in workers)

    async with AsyncExitStack() as stack:
        for queue, options in ("pinned", []), ("unpinned", ["--no-pin-releases"]):
            (folder := base / f"{queue}-{fixed}").mkdir()
            source = APP.read_text().replace("FIXED = False", f"FIXED = {fixed}")
            (folder / "app.py").write_text(source)
            env = os.environ | {
                "COORD_ENDPOINTS": ",".join(client.endpoints),
                "COORD_RELEASE_KEY": "a key that is for tests only, and long enough",
                "AGENTNODE_WORKSPACE_DIR": str(base / "workspaces"),
                "TMPDIR": str(base),
                "REPAIR_QUEUE": queue,
                "REPAIR_LEDGERS": str(base),
            }
            worker = agent(folder, "run", "app.py", "--slots=16", *options, env=env)
            await stack.enter_async_context(worker)
        await until(lambda: has_workers(2))
        yield
    await until(lambda: has_workers(0))


async def settle(client):
    """Wait until no task can continue without the operator."""
    seen = [None]

    async def is_settled():
        states = TaskState.READY, TaskState.SCHEDULED, TaskState.CLAIMED, TaskState.SUSPENDED
        tasks = (await client.tasks.search(states=states, limit=1000)).tasks
        is_idle = all(one.parked or one.waits_for for one in tasks)
        seen.append([(one.task_id, one.mod_revision) for one in tasks] if is_idle else None)
        return is_idle and seen[-1] == seen[-2]  # a timer passes on the failure of a request

    await until(is_settled)


class Incident:
    """One failed run, and what the operator has read and typed for it."""

    def __init__(self, client, base, case):
        self.client, self.case, self.ledger = client, case, base / case
        self.place, _, self.queue, self.lock = case.split("-")[:4]
        self.task_id, self.transcript, self.previews, self.commands = "", "", "", []

    async def start(self):
        payload = json.dumps(self.case).encode()
        task = await self.client.tasks.submit(self.queue, payload, type=self.place, max_attempts=1)
        self.task_id = task.task_id

    async def notice(self):
        if self.place == "node":
            self.task_id = (await self.client.workflows.get(self.case)).nodes[0].task_ids[0]
        assert not await self.is_repaired()
        if self.lock == "taken":
            await self.client.locks.release(await self.client.locks.acquire(self.case))

    async def is_repaired(self):
        if self.place == "node":
            return str((await self.client.workflows.get(self.case)).state) == "completed"
        task = await self.client.tasks.get(self.task_id)
        return {str(task.state), *(one.state for one in task.relatives.children)} == {"completed"}

    async def type(self, command):
        printed = await Shell(self.client.endpoints).run(command)
        if self.case in WRONG_ADVICE:
            printed = printed.replace(*WRONG_ADVICE[self.case][:2])
        self.transcript += f"\n$ {command}\n{printed}"
        return printed

    async def follow_advice(self):
        printed = await self.type(f"coord task explain {self.task_id}")
        assert "\\n" not in printed
        advice = re.search(r"^what to do(.*?)^\S", printed, re.MULTILINE | re.DOTALL)
        assert advice, "no advice"
        lines = [one.strip() for one in advice[1].splitlines() if COMMAND.search(one)]
        if sum(one.startswith(("if ", "otherwise ")) for one in lines) > 1:
            assert "only you can decide" in advice[1], "the advice does not say who must choose"
        line = next((one for one in lines if one.startswith(APPLIES)), lines[0])
        command = COMMAND.search(line)[1]
        # The caller of a failed request is a run of its own, which needs one retry.
        is_caller = self.place == "mailbox" and self.task_id in command.split()
        self.commands.append(is_caller)
        assert self.commands.count(is_caller) <= 2 - is_caller, "it needs a third command"
        self.previews += await self.type(command + " --yes" * ("resolve" in command))

    def check_ledger(self):
        lines = self.ledger.read_text().splitlines()
        assert [*{one.split()[0]: one for one in lines}.values()] == LEDGER
        named = Counter(re.findall(r"discard entry \d+ \((\w+)\)", self.previews))
        for name, count in Counter(one.split()[0] for one in lines).items():
            assert count <= 1 + named[name], f"{name} was repeated without notice"


async def repair(base, cases):
    """Return what went wrong, by case."""
    problems = {}
    async with local_node() as node, Client(node.address) as client:
        incidents = [Incident(client, base, one) for one in cases]
        async with deployed(client, base, fixed=False):
            await asyncio.gather(*[one.start() for one in incidents])
            await settle(client)
        await asyncio.gather(*[one.notice() for one in incidents])
        async with deployed(client, base, fixed=True):
            while incidents:
                for one in [*incidents]:
                    try:
                        if not await one.is_repaired():
                            await one.follow_advice()
                            continue
                        one.check_ledger()
                    except AssertionError as error:
                        problems[one.case] = f"{one.case}: {error}\n{one.transcript}"
                    (base / f"{one.case}.txt").write_text(one.transcript)
                    incidents.remove(one)
                await settle(client)
    return problems


@pytest.mark.timeout(400)
async def test_the_printed_advice_repairs_every_pair_and_wrong_advice_is_caught(tmp_path):
    problems = await repair(tmp_path, [*map("-".join, covering_pairs()), *WRONG_ADVICE])
    planted = {case: problems.pop(case, "") for case in WRONG_ADVICE}
    assert not problems, "\n\n".join([str([*problems]), *problems.values()])
    for case, (*_, complaint) in WRONG_ADVICE.items():
        assert complaint in planted[case].partition("\n")[0]


@pytest.mark.long
@pytest.mark.timeout(600)
@pytest.mark.parametrize("place", dict.fromkeys(one[0] for one in MATRIX))
async def test_the_printed_advice_repairs_every_combination(tmp_path, place):
    problems = await repair(tmp_path, ["-".join(one) for one in MATRIX if one[0] == place])
    assert not problems, "\n\n".join([str([*problems]), *problems.values()])
