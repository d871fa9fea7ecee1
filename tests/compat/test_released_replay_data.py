"""This build finishes the runs that 0.9.0 began under both sets of replay rules, on its oldest and
its newest version of Python. It must return and pay what 0.9.0 did when it finished them itself.
It parks the few that break a strict rule, and a worker of 0.9.0 finishes those. See
`in_flight_replay.py`."""

from __future__ import annotations

import asyncio
import json
import time
from pathlib import Path

import pytest

from agentnode.replay.strict.gate import Gate
from coord.client import Client
from tests.compat.in_flight import install_in
from tests.compat.in_flight_replay import finish, reopened
from tests.compat.test_released_data import Facts, unpack
from tests.support.old_build import Build

REMEDY = "Let a worker of 0.9.0 finish it"
# The runs whose programs break a strict rule, with a part of the reason for which each is parked.
PARKED = {
    # A lambda needs a key.
    "shapes lambdas": "has no key by which",
    "shapes closures": "has no key by which",
    # A checkpoint belongs inside a step.
    "shapes checkpointed": "uses a checkpoint outside a step",
    # The calls of these two depend on the process, so a replay makes other ones.
    "shapes set_order": "step 'price'",
    "shapes branch_on_state": "step 'pay' of entry 1",
}
# Python no longer gives this closure the variable that 3.11 has counted as its data.
NEEDS_KEEP = "values-strict passes local annotation"
# Under the default rules, the steps in a LangGraph node run again after its interrupt.
REPEATED = "adapters langgraph check in "

FINISH_PARKED_RUNS = """
import asyncio, json, sys
from pathlib import Path
from agentnode.sdk.connections import provided
from coord.client import Client, Credentials
from tests.compat.in_flight import until
from tests.compat.in_flight_cases import ledger
from tests.compat.in_flight_replay import finish, unfinished, until_at_rest, working

async def main(endpoints, token, authority, ids):
    async def all_are_taken():
        return not any(one.parked for one in await unfinished(client, "shapes"))

    credentials = Credentials(token, authority.encode())
    async with Client(endpoints, credentials=credentials, timeout_ms=60_000) as client:
        with provided(lambda: client):
            async with working(client, "shapes", Path()):
                await until(all_are_taken)
                await until_at_rest(client, "shapes")
            paid = ledger.lines()
            found = await finish(client, client, "shapes", Path(), ids)
    print(json.dumps(found | {"paid_later": paid + found["paid_later"]}))

asyncio.run(main(*json.loads(sys.argv[1])))
"""


def combined(first: Facts, later: Facts) -> Facts:
    return later | {"paid_later": sorted(first["paid_later"] + later["paid_later"])}


async def check_outcomes(client: Client, found: Facts, recorded: Facts) -> None:
    assert found["results"] == recorded["results"]
    assert all([(await client.tasks.get(one)).result for one in recorded["ids"].values()])
    assert found["paid_later"] == recorded["paid_later"]
    twice = set(recorded["paid"]) & set(found["paid_later"])
    assert not [one for one in twice if not one.startswith(REPEATED)]
    interrupted = [one for one in recorded["paid"] if " interrupted " in one]
    for one in interrupted:  # these lines end with the idempotency key
        assert one.replace(" interrupted ", " repeated ") in found["paid_later"]


async def check_runs_finish(folder: Path, python: str, group: str) -> None:
    facts = unpack("0.9.0", folder, f"replay-python{python}")
    recorded, ids = facts[group], facts[group]["ids"]
    assert facts["python"].startswith(f"{python}.")
    async with reopened(folder, facts) as (client, manager):
        await client.cluster.raise_level()
        found = await finish(client, manager, group, folder, ids)
        if (python, group) == ("3.11", "values"):
            assert "another value for its argument 'value'" in found["results"][NEEDS_KEEP]
            for _ in range(4):  # each of its calls has the closure
                if (await client.tasks.get(ids[NEEDS_KEEP])).parked:
                    await client.tasks.resolve(ids[NEEDS_KEEP], keep=True)
                    found = combined(found, await finish(client, manager, group, folder, ids))
        await check_outcomes(client, found, recorded)


@pytest.mark.slow
@pytest.mark.parametrize("python", ["3.11", "3.15"])
async def test_the_runs_of_all_values_finish_as_on_the_release(tmp_path: Path, python: str) -> None:
    """`tests/adapters/test_released_runs.py` does the same for the adapters."""
    await check_runs_finish(tmp_path, python, "values")


@pytest.fixture
def busy_loop(monkeypatch: pytest.MonkeyPatch) -> None:
    """Block the loop once, for longer than the timeout around a call whose replay has to wait."""
    watch, left = Gate._watch, {("shapes-strict", "repeat_after_wait_for")}

    def watch_late(gate: Gate) -> None:
        watch(gate)
        if (run := (gate._run.held.claim.queue, gate._run.held.claim.type)) in left:
            left.remove(run)
            asyncio.get_running_loop().call_soon(time.sleep, 2.2)

    monkeypatch.setattr(Gate, "_watch", watch_late)


@pytest.mark.usefixtures("busy_loop")
@pytest.mark.parametrize(
    "python",
    [pytest.param("3.11", marks=pytest.mark.slow), pytest.param("3.15", marks=pytest.mark.long)],
)
async def test_the_runs_of_all_shapes_finish_or_are_parked_for_the_release(
    old: Build, tmp_path: Path, python: str
) -> None:
    facts = unpack("0.9.0", tmp_path, f"replay-python{python}")
    recorded, ids = facts["shapes"], facts["shapes"]["ids"]
    async with reopened(tmp_path, facts) as (client, manager):
        await client.cluster.raise_level()
        journals = {name: await client.journal.read(ids[name]) for name in PARKED}
        found = await finish(client, manager, "shapes", tmp_path, ids)
        results = found["results"]
        assert {one for one in ids if results[one] != recorded["results"][one]} == PARKED.keys()
        for name, words in PARKED.items():
            assert words in (reason := (await client.tasks.get(ids[name])).parked)
            assert REMEDY in reason
            assert (await client.journal.read(ids[name]))[: len(journals[name])] == journals[name]
            assert not [one for one in found["paid_later"] if one.startswith(f"{name} ")]
        install_in(old)
        authority = next((tmp_path / "tls").rglob("ca.crt")).read_text()
        arguments = json.dumps([client.endpoints, facts["admin"], authority, ids])
        printed = await asyncio.to_thread(old.run, "-c", FINISH_PARKED_RUNS, arguments)
        await check_outcomes(
            client, combined(found, json.loads(printed.splitlines()[-1])), recorded
        )
