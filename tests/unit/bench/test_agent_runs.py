"""The work of the agent benchmark, and the check of its results."""

import zlib

import pytest

from bench.apps.agent_work import STEPS, reply
from bench.drivers.agent_runs import checked_runs
from bench.errors import BenchError
from bench.harness.job import Job
from bench.harness.workspace import need_disk


def test_steps_return_distinct_texts_that_compress_like_prose():
    texts = {reply(f"run-{run}", step, 32_000) for run in range(5) for step in range(STEPS)}
    assert len(texts) == 5 * STEPS
    assert {len(text) for text in texts} == {32_000}
    assert 0.4 < len(zlib.compress(min(texts).encode())) / 32_000 < 0.55


async def test_a_wrong_result_fails_the_measurement():
    job = Job("any", "agent_run", "job")

    def returning(step):
        async def run(name, size):
            return reply(name, step, size)

        return checked_runs(job, run)

    assert await returning(STEPS - 1)(0) == 1
    with pytest.raises(BenchError, match="wrong text"):
        await returning(STEPS - 2)(0)


def test_a_scenario_does_not_start_without_enough_disk_space(tmp_path):
    need_disk(tmp_path, 1)
    with pytest.raises(BenchError, match="--dir"):
        need_disk(tmp_path, 1e18)
