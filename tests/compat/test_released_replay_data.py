"""This build finishes the runs that 0.9.0 began under both sets of replay rules, on its oldest and
its newest version of Python. It must return and pay what 0.9.0 did when it finished them itself.
See `in_flight_replay.py`."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.compat.in_flight_replay import finish, reopened
from tests.compat.test_released_data import unpack

# Python no longer gives this closure the variable that 3.11 has counted as its data.
NEEDS_KEEP = "values-strict passes local annotation"
# Under the default rules, the steps in a LangGraph node run again after its interrupt.
REPEATED = "adapters langgraph check in "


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
                    kept = await finish(client, manager, group, folder, ids)
                    found = kept | {"paid_later": sorted(found["paid_later"] + kept["paid_later"])}
        assert found["results"] == recorded["results"]
        assert all([(await client.tasks.get(one)).result for one in ids.values()])
    assert found["paid_later"] == recorded["paid_later"]
    twice = set(recorded["paid"]) & set(found["paid_later"])
    assert not [one for one in twice if not one.startswith(REPEATED)]
    interrupted = [one for one in recorded["paid"] if " interrupted " in one]
    for one in interrupted:  # these lines end with the idempotency key
        assert one.replace(" interrupted ", " repeated ") in found["paid_later"]


@pytest.mark.parametrize(
    ("python", "group"),
    [
        pytest.param("3.11", "shapes", marks=pytest.mark.slow),
        pytest.param("3.11", "values", marks=pytest.mark.slow),
        pytest.param("3.15", "shapes", marks=pytest.mark.long),
        pytest.param("3.15", "values", marks=pytest.mark.slow),
    ],
)
async def test_the_runs_finish_as_on_the_release(tmp_path: Path, python: str, group: str) -> None:
    """`tests/adapters/test_released_runs.py` has the third group."""
    await check_runs_finish(tmp_path, python, group)
