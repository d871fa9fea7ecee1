"""The top-level packages import each other in the documented order, and unit tests mirror them."""

import re
import subprocess
import sys

import pytest

from tests.architecture.test_import_arrows import (
    PACKAGES,
    ROOT,
    imports,
    module_name,
    modules,
    offenders,
)

PAGE = (ROOT / "docs/internals/layers.md").read_text(encoding="utf-8")
ORDER = re.findall(r"## Order of the packages.*?```text(.*?)```", PAGE, re.DOTALL)[0].split()


def package_of(module):
    return "common" if module == "coord" else module.removeprefix("coord.").partition(".")[0]


def upward(module, imported):
    allowed = ORDER[: ORDER.index(package_of(module)) + 1]
    ours = (name for name in imported if name.partition(".")[0] in PACKAGES)
    return sorted(name for name in ours if package_of(name) not in allowed)


def test_every_package_has_a_place():
    assert {package_of(module_name(path)) for path in modules()} == set(ORDER)


def test_imports_run_one_way():
    assert not offenders(modules(), lambda path: upward(module_name(path), imports(path)))


def test_only_the_choice_of_rules_imports_the_default_rules():
    def default_rules(path):
        return sorted(one for one in imports(path) if one.startswith("agentnode.replay.default"))

    importers = offenders(modules(), default_rules)
    outside = {one for one in importers if not one.startswith("agentnode.replay.default")}
    assert outside == {"agentnode.replay.choosing"}


ONE_RUN = """
import asyncio, sys
from agentnode import Agent, Context
from coord.testing import LocalCluster

agent = Agent(strict=sys.argv[1] == "True")

@agent.task()
async def work(ctx: Context) -> int:
    await ctx.uuid()
    await ctx.sleep(1)
    async with ctx.lock("one"):
        return await ctx.step(abs, -1)

async def main():
    async with LocalCluster() as cluster:
        cluster.work(agent)
        assert await (await work.submit()).result() == 1

asyncio.run(main())
print("agentnode.replay.default" not in sys.modules)
"""


@pytest.mark.slow
@pytest.mark.parametrize("strict", ["True", "False"])
def test_a_strict_run_never_loads_the_default_rules(strict):
    command = [sys.executable, "-c", ONE_RUN, strict]
    assert subprocess.check_output(command, text=True, cwd=ROOT).split()[-1] == strict


def test_the_strict_judge_is_pure():
    found = {one.partition(".")[0] for one in imports(ROOT / "agentnode/replay/strict/judge.py")}
    assert found <= {"__future__", "collections", "dataclasses", "enum", "typing"}


def test_an_upward_import_or_a_former_path_is_found():
    imported = ["asyncio", "coord.core.state", "coord.node.recovery", "coord.wal"]
    assert upward("coord.storage.backup", imported) == ["coord.node.recovery", "coord.wal"]


def test_the_folders_of_unit_tests_mirror_the_source():
    unit = ROOT / "tests/unit"
    folders = {path.parent.relative_to(unit) for path in unit.rglob("test_*.py")}
    assert not [
        one for one in folders if not ((ROOT / one).is_dir() or (ROOT / "coord" / one).is_dir())
    ]
