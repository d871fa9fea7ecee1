"""What `agent.run` does with a run after an edit of its script, and whether the remedies work."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.cross_products import sampled

pytestmark = [pytest.mark.integration, pytest.mark.slow]

APP = """
import os, sys
from agentnode import Agent, Context, Retry

agent = Agent()
CENTS = 100
PROVIDER = "bank"

def quote() -> int:
    return 50 * CENTS

def pay(amount: int) -> str:
    if "KILL" in os.environ:
        os._exit(9)
    assert PROVIDER == "bank"
    return f"paid {amount}"

@agent.task(retry=Retry(1))
async def buy(ctx: Context) -> str:
    return await ctx.step(pay, await ctx.step(quote))

@agent.task()
async def parent(ctx: Context) -> str:
    return await ctx.call(buy)

@agent.workflow()
def flow():
    return buy.node()

if __name__ == "__main__":
    print(agent.run(globals()[sys.argv[1]], id=(sys.argv[2:] or [None])[0]))
"""
DOLLARS = APP.replace("CENTS = 100", "CENTS = 1")


@pytest.fixture
def run(tmp_path):
    env = {name: value for name, value in os.environ.items() if not name.startswith("COORD_")}

    def command(line, source=None, **variables):
        if source is not None:
            (tmp_path / "app.py").write_text(source)
        name, *words = line.split()
        return subprocess.run(
            [Path(sys.executable).with_name(name), *words],
            cwd=tmp_path,
            env=env | variables,
            capture_output=True,
            text=True,
            timeout=120,
            check=False,
        )

    return command


@sampled(
    pytest.mark.parametrize("call", ["buy order-1", "parent", "flow"]),
    pytest.mark.parametrize(
        ("remedy", "result"), [("cancel", "paid 50\n"), ("resolve", "paid 5000\n")]
    ),
)
def test_an_edited_constant_parks_the_run_and_each_remedy_works(run, call, remedy, result):
    assert run(f"python app.py {call}", APP, KILL="").returncode == 9
    parked = run(f"python app.py {call}", DOLLARS)
    error = parked.stderr.partition("FailedPreconditionError")[2]
    assert "the source of step 'quote'" in error, parked.stderr
    assert "pin_releases" not in error
    (command,) = re.findall(rf"`(coord \w+ {remedy} .*?)`", error)
    done = run(f"{command} --yes" if remedy == "resolve" else command)
    assert done.returncode == 0, done.stderr
    if remedy == "cancel" and "with a new id" in error:
        call = call.replace("order-1", "order-2")
    done = run(f"python app.py {call}")
    assert done.stdout == result, done.stderr


@pytest.mark.parametrize("call", ["buy", "parent"])
def test_the_fix_of_a_constant_that_only_the_failed_step_uses_parks_nothing(run, call):
    broken = APP.replace('PROVIDER = "bank"', 'PROVIDER = "bnak"')
    assert "AssertionError" in run(f"python app.py {call} order-1", broken).stderr
    done = run(f"python app.py {call} order-1", APP)
    assert done.stdout == "paid 5000\n", done.stderr


def test_an_agent_with_a_version_is_not_compared(run):
    version = "Agent()", 'Agent(version="1")'
    assert run("python app.py buy", APP.replace(*version), KILL="").returncode == 9
    assert run("python app.py buy", DOLLARS.replace(*version)).stdout == "paid 5000\n"
