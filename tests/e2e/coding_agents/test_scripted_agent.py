"""examples/coding_agents with its scripted agent, on real nodes and workers."""

import os
import re
import shutil
import signal
import tempfile
from dataclasses import replace
from functools import partial
from pathlib import Path
from unittest.mock import patch

import pytest

from coord.localcluster.cluster import LocalCluster
from examples.coding_agents import __main__ as command
from examples.coding_agents import sample
from examples.playground import playground
from tests.e2e.coding_agents import trials
from tests.e2e.coding_agents.lab import open_lab
from tests.e2e.coding_agents.ledger import REAL_KEY, Served
from tests.support.repositories import ROOT, git, new_repository

pytestmark = [pytest.mark.integration, pytest.mark.slow, pytest.mark.timeout(600)]


def rules_broken_by(ledger) -> set[str]:
    return {one.partition(":")[0] for one in ledger.violations()}


async def test_six_faults(tmp_path):
    async with open_lab(tmp_path, "scripted", nodes=3) as lab:
        ledger = await trials.faults(lab)
    served = sum(one.tokens for one in ledger.served)
    for rule, planted in [
        ("approvals", {"ran": [*ledger.ran, "slow"]}),
        ("approvals", {"ran": [*ledger.ran, "other"]}),
        ("approvals", {"ran": ledger.ran[1:]}),
        ("key", {"environments": f"OPENAI_API_KEY={REAL_KEY}"}),
        ("charge", {"charged": served - 1}),
        ("budget", {"served_without_budget": 1}),
        ("cost", {"costs": ledger.costs | {"beta": ledger.costs["beta"] + 1}}),
        ("cost", {"estimates": {}}),
        ("history", {"served": [*ledger.served, Served("alpha", 0, ["prompt 2"])]}),
        ("merge", {"changelog": [*ledger.changelog, "half"]}),
        ("tests", {"pushed": [*ledger.pushed, "untested"]}),
        ("lock", {"tests": sorted(ledger.tests)}),
    ]:
        assert rules_broken_by(replace(ledger, **planted)) == {rule}, planted


@pytest.mark.long
async def test_a_lost_history(tmp_path):
    """CI has the same check without processes, in tests/integration."""
    async with open_lab(tmp_path, "scripted", nodes=1) as lab:
        await trials.lost_history(lab)


def test_the_command_repairs_and_merges_a_sample_job(monkeypatch, capsys):
    """tests/e2e/test_examples.py runs all of them."""
    monkeypatch.setattr(sample, "PROMPTS", sample.PROMPTS[:1])
    monkeypatch.setattr(command, "playground", partial(playground, nodes=1))
    with patch.dict(os.environ):
        assert command.main([]) == 0
    output = capsys.readouterr().out
    assert re.search(r"(?s)> Add tips.*asks for approval.*> Fix the tests.*merged as", output)
    assert re.search(r"merged 1 of 1 jobs into coding-agents: [1-9]\d+ tokens", output)


def test_the_command_saves_the_work_of_a_failed_job(monkeypatch, capsys, tmp_path):
    def refusing_pushes(folder):
        git(new_repository(folder), "checkout", "-b", "coding-agents")

    monkeypatch.setattr(sample, "create_repository", refusing_pushes)
    monkeypatch.setattr(sample, "PROMPTS", sample.PROMPTS[:1])
    monkeypatch.setattr(sample, "TEST", "true")
    monkeypatch.setattr(command, "playground", partial(playground, nodes=1))
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    with patch.dict(os.environ):
        assert command.main([]) == 1
    saved = re.search(r"its checkout is saved in (.+)", output := capsys.readouterr().out)
    assert saved, output
    assert Path(saved[1], "tips.py").read_text() == "PERCENT = 15\n"


def test_ctrl_c_saves_the_work_of_a_job_under_review(monkeypatch, capsys, tmp_path):
    def show(line):
        print(line)
        if "'prompt'" in line:  # the job waits for its review
            signal.raise_signal(signal.SIGINT)

    monkeypatch.setattr(sample, "PROMPTS", sample.PROMPTS[:1])
    monkeypatch.setattr(command, "show", show)
    monkeypatch.setattr(command, "EXPLAIN_EVERY_S", 0.2)
    monkeypatch.setattr(command, "playground", partial(playground, nodes=1))
    monkeypatch.setattr(LocalCluster, "start_web", lambda _: None)
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    previous = signal.signal(signal.SIGINT, signal.default_int_handler)
    try:
        with patch.dict(os.environ), pytest.raises(KeyboardInterrupt):
            command.main(["--review"])
    finally:
        signal.signal(signal.SIGINT, previous)
    saved = re.search(r"its checkout is saved in (.+)", output := capsys.readouterr().out)
    assert saved, output
    assert "PERCENT" in Path(saved[1], "tips.py").read_text()


# The rule that each bug breaks, its file, the correct text and the wrong one.
PLANTED = {
    "repeated-turn": ("approvals", "jobs.py", "key=key)", "key=key, repeatable=True)"),
    "reused-approval": ("approvals", "turns.py", "self.approved = None", "pass"),
    "key-for-agent": ("key", "process.py", '"NO_BROWSER": "1"', '"X": os.getenv("OPENAI_API_KEY")'),
    "key-for-tests": ("key", "jobs.py", "env=env, timeout_ms", "timeout_ms"),
    "no-budget": ("budget", "proxy.py", 'BUDGET = "coding-agents/tokens"', "BUDGET = None"),
    "forgetful-agent": ("history", "scripted_agent.py", '(session_id), "', '(session_id)[-4:], "'),
    "shared-lock": ("lock", "jobs.py", '{job.branch}"):', '{job.branch}", shared=True):'),
    "skipped-tests": ("tests", "jobs.py", "job.test, cwd=", "'true' if tip else job.test, cwd="),
}


@pytest.mark.long
@pytest.mark.parametrize("bug", PLANTED)
async def test_the_ledger_catches_a_bug_in_the_example(bug, tmp_path):
    rule, name, old, new = PLANTED[bug]
    shutil.copytree(ROOT / "examples", tmp_path / "source/examples")
    path = tmp_path / "source/examples/coding_agents" / name
    assert path.read_text().count(old) == 1
    path.write_text(path.read_text().replace(old, new))
    async with open_lab(tmp_path, "scripted", nodes=3, source=tmp_path / "source") as lab:
        ledger, _ = await trials.six_faults(lab)
    assert rule in rules_broken_by(ledger)
