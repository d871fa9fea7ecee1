"""The generated tests catch planted bugs, runs are pinned, and the rules in AGENTS.md are true."""

from __future__ import annotations

import os
import re
import runpy
import signal
import subprocess
import sys
from pathlib import Path
from types import ModuleType

import pytest

from agentnode import TaskFailedError
from coord.cli import new
from coord.testing import crash_everywhere
from tests.support.repositories import git, git_environment, new_repository

CHILD = """    await ctx.start(archive)
    return "\\n".join(notes)


@agent.task()
async def archive(ctx: Context) -> None:
    """
RETURN = '    return "\\n".join(notes)'
FIRST_LINE = "today = (await ctx.now()).date()"


@pytest.fixture
def project(tmp_path) -> Path:
    new.write_project(tmp_path, [*new.FILES, *new.OPTIONAL_FILES], None)
    return tmp_path


@pytest.fixture
def load(project, monkeypatch):
    """Import a source text as the module `agent`, after one replacement."""

    def run(source: str, old: str = "", replacement: str = "") -> ModuleType:
        assert old in source
        path, module = project / "agent.py", ModuleType("agent")
        path.write_text(source.replace(old, replacement))
        module.__file__ = str(path)
        monkeypatch.setitem(sys.modules, "agent", module)
        exec(compile(path.read_text(), path, "exec", dont_inherit=True), vars(module))
        return module

    return run


@pytest.fixture
def example(project) -> str:
    blocks = re.findall(r"```python\n(.*?)```", (project / "AGENTS.md").read_text(), re.DOTALL)
    return "\n\n".join(blocks)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("bug", "test", "message"),
    [
        ("1 / 0", "asks_three_questions", "archive died: ZeroDivisionError"),
        ("await ctx.sleep(86_400_000); 1 / 0", "asks_three_questions", "archive died"),
        ("await ctx.step(lambda: 1)", "asks_three_questions", "parked"),
        pytest.param(
            "await ctx.wait('never')", "asks_three_questions", "not finish", marks=pytest.mark.long
        ),
        ("await ctx.once(print, key='mail')", "survives_faults", "archive died: .*Unfinished"),
    ],
)
def test_the_generated_tests_notice_a_child_that_nothing_awaits(project, load, bug, test, message):
    module = load((project / "agent.py").read_text(), RETURN, CHILD + bug)
    tests = runpy.run_path(str(project / "test_agent.py"))
    module.ask_model = tests["fake_model"]
    with pytest.raises(AssertionError, match=message):
        tests[f"test_research_{test}"]()
    tests["UNCHECKED"].add("archive")
    tests["test_research_asks_three_questions"]()


@pytest.mark.slow
@pytest.mark.integration
@pytest.mark.parametrize(
    ("stop", "last_words"),
    [(signal.SIGKILL, ""), (signal.SIGINT, "Interrupted. Repeat the command to continue.\n")],
    ids=["killed", "Ctrl-C"],
)
def test_an_interrupted_run_never_mixes_two_versions_of_the_code(project, stop, last_words):
    script = project / "agent.py"
    hang = "sleep(600 if 'causes' in prompt and 'HANG' in os.environ else 0)"
    source = script.read_text().replace("import sys", "import os\nimport sys")
    script.write_text(source.replace("sleep(1)", hang))
    env = {name: value for name, value in os.environ.items() if not name.startswith("COORD_")}
    command, options = [sys.executable, "agent.py"], {"cwd": project, "text": True}
    with subprocess.Popen(
        command, env=env | {"HANG": ""}, stdout=subprocess.PIPE, stderr=subprocess.PIPE, **options
    ) as run:
        try:
            assert any("causes" in line for line in run.stdout)
        finally:
            run.send_signal(stop)
        assert run.communicate()[1] == last_words
    original = script.read_text()
    script.write_text(original.replace("Notes on", "Facts about"))
    parked = subprocess.run(command, env=env, capture_output=True, check=False, **options)
    assert (parked.returncode, parked.stdout) == (1, "")
    assert "the source of step 'ask_model'" in parked.stderr
    script.write_text(original)
    done = subprocess.run(command, env=env, capture_output=True, check=False, **options)
    assert done.stdout.startswith("asking: the causes"), done.stderr
    assert done.stdout.endswith("Notes on the effects of tides.\n")


async def send_newsletter(module, cluster) -> None:
    module.outbox.clear()
    cluster.work(module.agent)
    handle = await module.newsletter.submit("tides", ["ann", "bob"])
    await cluster.advance(minutes=10)
    if not (await handle.status()).finished:
        await handle.decide("draft", approve=True)
    await handle.result()


@pytest.mark.slow
@pytest.mark.parametrize("sample", [4, pytest.param(None, marks=pytest.mark.long)])
async def test_the_example_mails_each_reader_once_through_any_crash(load, example, sample):
    module = load(example)

    async def scenario(cluster):
        await send_newsletter(module, cluster)
        text = "Notes on tides, 2030-01-01"
        assert list(module.outbox.values()) == [f"ann: {text}", f"bob: {text}"]

    assert await crash_everywhere(scenario, sample=sample) >= (sample or 10)


async def test_the_example_falls_back_after_five_tries(load, example, cluster):
    outage = """calls.append(prompt)
    if "," in prompt:
        raise ConnectionError
    return f"Notes"""
    module = load(example, 'return f"Notes', outage)
    module.calls = []
    await send_newsletter(module, cluster)
    assert module.calls == ["tides, 2030-01-01"] * 5 + ["tides"]


@pytest.mark.parametrize(
    ("old", "mistake"),
    [
        (FIRST_LINE, "def add(notes): notes.append(1)\n    await ctx.step(add, [])"),
        (
            FIRST_LINE,
            "def price(): return __import__('decimal').Decimal(1)\n    await ctx.step(price)",
        ),
        ('f"mail-{reader}"', '"mail"'),
        ("ctx.call(write, topic)", "write.submit(topic)"),
    ],
)
async def test_breaking_a_rule_fails_the_example(load, example, cluster, old, mistake):
    with pytest.raises(TaskFailedError, match="ReplayError"):
        await send_newsletter(load(example, old, mistake), cluster)


@pytest.mark.parametrize(
    ("value", "parks"),
    [
        ("str(os.times())", True),  # the scan of the source does not know this clock
        ("pydantic.SecretStr(os.urandom(8).hex())", False),
        ("await ctx.uuid()", False),
        ("(await ctx.random()).random()", False),
    ],
)
async def test_only_an_unrecorded_argument_parks_the_example(load, example, cluster, value, parks):
    source = f"import os, pydantic\ndef use(value): pass\n{example}"
    replayed = f"await ctx.step(use, {value}); await ctx.sleep(hours(1))"
    module = load(source, "text = await", f"{replayed}; text = await")
    cluster.work(module.agent)
    handle = await module.newsletter.submit("tides", [])
    await cluster.advance(hours=2)
    task = await cluster.client.tasks.get(handle.task_id)
    approvals = await cluster.client.tasks.approvals(handle.task_id)
    assert (bool(task.parked), bool(approvals)) == (parks, not parks)


@pytest.mark.slow
async def test_concurrent_notes_are_all_pushed(load, example, cluster, tmp_path, monkeypatch):
    for name, value in git_environment().items():
        monkeypatch.setenv(name, value)
    monkeypatch.setenv("AGENTNODE_WORKSPACE_DIR", str(tmp_path / "disk"))
    git(tmp_path, "clone", "--bare", str(new_repository(tmp_path / "first")), "origin")
    module, origin = load(example), str(tmp_path / "origin")
    cluster.work(module.agent)
    for handle in [await module.add_note.submit(origin, note) for note in ("one", "two; $HOME")]:
        await handle.result()
    log = subprocess.check_output(["git", "-C", origin, "log", "--format=%s"], text=True)  # noqa: ASYNC221
    assert sorted(log.splitlines()) == ["Begin", "one", "two; $HOME"]
