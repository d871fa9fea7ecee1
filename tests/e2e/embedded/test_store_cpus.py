"""The number of handler processes that a script starts."""

from __future__ import annotations

import pytest

from tests.support.stores import Site, line_of

SCRIPT = """
import asyncio, os
from agentnode import Agent
app = Agent()

@app.task(process=True)
def compute(number: int) -> int:
    return os.getpid()

@app.task()
async def count_processes() -> int:
    return len(set(await asyncio.gather(*[run(number) for number in range(5)])))

async def run(number):
    return await (await compute.options(idempotency_key=str(number)).submit(number)).result()

if __name__ == "__main__":
    os.cpu_count = lambda: 64
    os.sched_getaffinity = lambda pid: {0, 1}
    print(app.run(count_processes))
"""


@pytest.mark.slow
def test_a_script_uses_its_own_cpus_rather_than_those_of_the_host(site: Site) -> None:
    site.path.with_name("app.py").write_text(SCRIPT)
    assert int(line_of(site.python("app.py"))) <= 2
