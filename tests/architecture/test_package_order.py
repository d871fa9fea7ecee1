"""The top-level packages import each other in the documented order, and unit tests mirror them."""

import re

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


def test_only_the_choice_of_rules_and_the_check_import_the_reader():
    def reader(path):
        return sorted(one for one in imports(path) if one.startswith("agentnode.replay.reader"))

    importers = offenders(modules(), reader)
    outside = {one for one in importers if not one.startswith("agentnode.replay.reader")}
    assert outside == {"agentnode.replay.choosing", "agentnode.offline.preview"}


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
