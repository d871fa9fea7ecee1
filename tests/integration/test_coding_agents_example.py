"""The parts of examples/coding_agents. tests/e2e/coding_agents runs the whole, under faults."""

import asyncio
import json
import os
import re
import shutil
import socket
import subprocess
from collections.abc import Callable
from dataclasses import asdict
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import AsyncMock

import httpx
import pytest
from acp import RequestError, schema
from starlette.responses import Response

from agentnode import (
    ExecResult,
    OutputChunk,
    PermanentError,
    SideEffectNotDoneError,
    TaskFailedError,
)
from coord.cli.exits import CommandError
from coord.testing import LocalCluster
from examples.coding_agents import __main__ as command
from examples.coding_agents import jobs, proxy, turns
from examples.coding_agents.serving import serving
from examples.coding_agents.turns import Client, Turn
from tests.e2e.coding_agents.test_scripted_agent import PLANTED
from tests.support.pages import Page, Shell
from tests.support.repositories import ROOT, git, new_repository
from tests.support.waiting import eventually

pytestmark = [pytest.mark.integration, pytest.mark.slow]

CALL = {"title": "Edit", "kind": "edit", "raw_input": {"path": "a"}}
DIFF = {"type": "diff", "path": "a", "new_text": "other"}
OPTIONS = [
    schema.PermissionOption(option_id=kind, name=kind, kind=kind)
    for kind in ("allow_always", "allow_once", "reject_once")
]
PROMPT, ANSWER = ("user", "Hi (This is turn 2.)"), ("agent", "All done.")


def connected(approved=None, history=(), *, can_load=True):
    """Return a client, and a stand-in for an agent that replays this history."""
    client, agent = Client(SimpleNamespace(emit=lambda _: None), approved), AsyncMock()
    agent.initialize.return_value.agent_capabilities.load_session = can_load

    async def replay(**_):
        for role, text in history:
            kind = schema.UserMessageChunk if role == "user" else schema.AgentMessageChunk
            content = schema.TextContentBlock(type="text", text=text)
            update = kind(session_update=f"{role}_message_chunk", content=content)
            await client.session_update("s", update)

    agent.load_session.side_effect = replay
    client.on_connect(agent)
    return client, agent


@pytest.mark.parametrize(
    ("calls", "expected"),
    [
        ([CALL, CALL], ["allow_once", None]),
        ([CALL | {"raw_input": {"path": "b"}}], [None]),
        ([CALL | {"kind": "delete"}], [None]),
        ([CALL | {"content": [DIFF]}], [None]),
        ([CALL | {"title": "Other"}, CALL], [None, None]),
    ],
)
async def test_an_approval_permits_one_equal_call(calls, expected):
    client, agent = connected(approved=CALL)
    chosen = []
    for number, call in enumerate(calls):
        asked = schema.ToolCallUpdate(tool_call_id=str(number), **call)
        outcome = (await client.request_permission("s", asked, OPTIONS)).outcome
        chosen.append(getattr(outcome, "option_id", None))
    assert chosen == expected
    assert agent.cancel.await_count == expected.count(None)


@pytest.mark.parametrize(
    ("history", "is_whole"),
    [
        ([PROMPT, ("agent", "All\n"), ("agent", "done.")], True),
        ([PROMPT, ("agent", "All"), ("user", "Go on."), ("agent", "done.")], True),
        ([], False),
        ([("user", "Hi (This is turn 1.)"), ANSWER], False),
        ([ANSWER, PROMPT], False),
    ],
)
async def test_a_session_must_have_its_last_turn(history, is_whole):
    client, agent = connected(history=history)
    opening = client.open_session(agent, "/repo", Turn(2, "s", "All done."))
    if is_whole:
        assert await opening == "s"
    else:
        with pytest.raises(PermanentError, match="turn 2 is missing or incomplete"):
            await opening


async def test_an_agent_must_offer_a_permission_for_one_call():
    client, agent = connected()

    async def ask(**_):
        asked = schema.ToolCallUpdate(tool_call_id="1", **CALL)
        await client.request_permission("s", asked, OPTIONS[::2])
        return SimpleNamespace(stop_reason="cancelled")

    agent.prompt.side_effect = ask
    with pytest.raises(PermanentError, match="no permission for one call"):
        await client.send(agent, "s", 1, "Hi")


async def test_an_agent_that_needs_a_login_is_not_retried(tmp_path, monkeypatch):
    monkeypatch.setattr(Client, "open_session", AsyncMock(side_effect=RequestError.auth_required()))
    ctx = SimpleNamespace(exec=lambda *_, **__: asyncio.Event().wait())
    with pytest.raises(PermanentError, match="my-agent needs a login"):
        await turns.take_turn(ctx, tmp_path, "my-agent", Turn(), "Hi")


async def test_an_agent_that_cannot_load_its_session_is_an_error():
    client, agent = connected(can_load=False)
    with pytest.raises(PermanentError, match="cannot load sessions"):
        await client.open_session(agent, "/repo", Turn())
    client, agent = connected()
    agent.load_session.side_effect = RequestError(-32002, "no such session")
    with pytest.raises(PermanentError, match="lost the history of session s: no such session"):
        await client.open_session(agent, "/repo", Turn(2, "s"))


@pytest.mark.parametrize(
    ("code", "approved", "error", "words"),
    [
        (1, None, RuntimeError, "my-agent exited with code 1: why"),
        (1, CALL, SideEffectNotDoneError, "failed before the call"),
        (127, None, PermanentError, "install my-agent on the worker: why"),
    ],
)
async def test_an_agent_exits_early(code, approved, error, words, tmp_path):
    done = ExecResult(code, "", "why")
    ctx = SimpleNamespace(exec=AsyncMock(return_value=done))
    with pytest.raises(error, match=words):
        await turns.take_turn(ctx, tmp_path, "my-agent", Turn(), "Hi", approved)


async def test_an_agent_that_never_answers_is_named(tmp_path, monkeypatch):
    monkeypatch.setattr(turns, "START_TIMEOUT_S", 0.01)
    ctx = SimpleNamespace(exec=lambda *_, **__: asyncio.Event().wait())
    with pytest.raises(TimeoutError, match=r"my-agent has not opened a session.*speaks ACP"):
        await turns.take_turn(ctx, tmp_path, "my-agent", Turn(), "Hi")


@pytest.fixture
async def provider(monkeypatch):
    """It answers with the status in the request's body, and quotes the key. 0 means no answer."""
    seen = SimpleNamespace(requests=0, hang_ups=0)

    async def app(scope, receive, send):
        seen.requests += 1
        if status := json.loads((await receive())["body"])["status"]:
            quote = dict(scope["headers"])[b"authorization"] if status == 401 else b"reply"
            await Response(quote, status, {"retry-after": "7"})(scope, receive, send)
        else:
            await receive()
            seen.hang_ups += 1

    async with serving(app) as url:
        client = type(proxy._openai)(base_url=url, api_key="real-key", max_retries=0)
        monkeypatch.setitem(proxy.ROUTES, "/v1/responses", (client, "/responses"))
        async with client:
            yield seen


async def post(to: proxy.Proxy, status: int, path="/v1/responses", key=None) -> httpx.Response:
    async with httpx.AsyncClient(verify=False, trust_env=False, timeout=None) as client:
        headers = {"authorization": f"Bearer {key or to.key}"}
        return await client.post(to.url + path, json={"status": status}, headers=headers)


async def test_the_proxy_forwards_only_the_turns_model_requests(provider):
    errors = []
    async with asyncio.TaskGroup() as tasks, proxy.model_proxy(tasks, errors.append) as one:
        assert (await post(one, 200, key="other")).status_code == 401
        assert (await post(one, 200, path="/v1/files")).status_code == 404
        assert provider.requests == 0
        for status in 200, 429:
            reply = await post(one, status)
            assert (reply.status_code, reply.text) == (status, "reply")
            assert reply.headers["retry-after"] == "7"
        assert [error.rpartition(" ")[2] for error in errors] == ["", "429"]
        abandoned = tasks.create_task(post(one, 0))
        await eventually(lambda: provider.requests == 3)
        abandoned.cancel()
        await eventually(lambda: provider.hang_ups == 1)


async def test_a_rejected_key_ends_the_turn_and_is_not_quoted(provider):
    with pytest.raises(ExceptionGroup) as caught:
        async with asyncio.TaskGroup() as tasks, proxy.model_proxy(tasks, print) as one:
            await post(one, 401)
    assert caught.group_contains(PermanentError, match="rejected the worker's API key")
    assert "real-key" not in str(caught.value.exceptions[0])


@pytest.fixture
def origin(tmp_path, monkeypatch) -> Path:
    monkeypatch.setenv("AGENTNODE_WORKSPACE_DIR", str(tmp_path / "disk"))
    monkeypatch.setenv("HOME", str(tmp_path))
    return new_repository(tmp_path / "origin")


def job_in(origin: Path, test: str, **more) -> jobs.Job:
    return jobs.Job("Work", str(origin), test, agent="scripted", **more)


def use_commands(monkeypatch, origin: Path, *commands: str) -> Callable[[], list[str]]:
    """Replace each turn by the next shell command. Return a function that lists the prompts."""
    log = origin.with_name("prompts")

    async def take_turn(ctx, root, agent, previous: Turn, prompt: str, approved=None) -> Turn:
        with log.open("a") as file:
            print(json.dumps(prompt), file=file)
        await ctx.exec(commands[min(previous.number, len(commands) - 1)], cwd=root / "repo")
        return Turn(previous.number + 1, "s", "Done.")

    monkeypatch.setattr(jobs, "take_turn", take_turn)
    return lambda: [json.loads(line) for line in log.read_text().splitlines()]


async def outcome_of(job: jobs.Job) -> jobs.Outcome:
    async with LocalCluster() as cluster:
        cluster.work(jobs.agent)
        return await (await jobs.run_job.submit(job)).result()


def use_agent(monkeypatch, content: str, wants=None) -> None:
    """Replace each turn by one that writes this content to a file."""

    async def take_turn(ctx, root, agent, previous: Turn, prompt: str, approved=None) -> Turn:
        ctx.emit(f"> {prompt}\n")
        if content:
            (root / "repo/file").write_text(content)
        return Turn(previous.number + 1, "s", "Done.", wants)

    monkeypatch.setattr(jobs, "take_turn", take_turn)


@pytest.mark.parametrize(
    ("content", "test", "words"),
    [("text\n", "false", "Fix the tests"), ("<<<<<<< HEAD\n", "true", "conflicts that remain")],
)
async def test_a_broken_change_is_never_merged(origin, monkeypatch, content, test, words):
    use_agent(monkeypatch, content)
    async with LocalCluster() as cluster:
        cluster.work(jobs.agent)
        handle = await jobs.run_job.submit(job_in(origin, test))
        with pytest.raises(TaskFailedError, match=f"not merged after 3 repairs.*{words}"):
            await handle.result()
        output = [one.value async for one in handle.stream() if isinstance(one, OutputChunk)]
    assert "".join(output).count(words) == 3
    git(origin, "branch", "coding-agents")  # which fails if it exists


async def test_the_tests_see_only_the_commit_and_add_nothing_to_it(origin, monkeypatch):
    prompts = use_commands(monkeypatch, origin, "touch lib; echo lib > .gitignore", "rm .gitignore")
    await outcome_of(job_in(origin, "touch report; test -e lib"))
    assert [one[:13] for one in prompts()] == ["Work", "Fix the tests"]
    git(origin, "checkout", "coding-agents")
    assert sorted(os.listdir(origin)) == [".git", "lib"]


async def test_only_added_conflict_markers_prevent_a_merge(origin, monkeypatch):
    (origin / "old").write_text("<<<<<<< HEAD\nkept\n")
    git(origin, "add", ".")
    git(origin, "commit", "-m", "Add a marker")
    commits = "echo '>>>>>>> theirs' > new && git add . && git commit --no-gpg-sign -m Mine"
    prompts = use_commands(monkeypatch, origin, commits, "echo kept | tee old new")
    assert (await outcome_of(job_in(origin, "true"))).commit
    assert prompts() == ["Work", "Resolve the merge conflicts that remain in:\nnew"]


def commit_on(origin: Path, branch: str, command: str) -> None:
    """Commit what a shell command changes, on a branch that starts from main."""
    git(origin, "checkout", "-B", branch)
    subprocess.run(command, shell=True, cwd=origin, check=True)
    git(origin, "add", "--all")
    git(origin, "commit", "-m", "Outside")
    git(origin, "checkout", "main")


def overtaken(origin: Path, theirs: str) -> str:
    """Return a command that lets another change reach the jobs' branch first."""
    commit_on(origin, "other", theirs)
    return f"git -C {origin} branch coding-agents other"


def merged_files(origin: Path) -> dict[str, bytes]:
    git(origin, "checkout", "coding-agents")
    files = [one for one in origin.rglob("*") if one.is_file() and ".git" not in one.parts]
    return {str(one.relative_to(origin)): one.read_bytes() for one in files}


async def test_a_conflict_without_markers_must_be_resolved(origin, monkeypatch):
    commit_on(origin, "main", r"printf '\0old' | tee changed staged > gone")
    first = overtaken(origin, r"printf '\0theirs' | tee changed > staged; rm gone")
    work = rf"{first}; printf '\0ours' | tee changed staged > gone"
    repairs = "echo both > changed", "git add staged", "rm gone"
    prompts = use_commands(monkeypatch, origin, work, *repairs)
    await outcome_of(job_in(origin, "true"))
    assert merged_files(origin) == {"changed": b"both\n", "staged": b"\0ours"}
    listed = [one.splitlines()[1:-1] for one in prompts()[1:]]
    assert listed == [["changed", "gone", "staged"], ["gone", "staged"], ["gone"]]
    assert all("`git add`" in one for one in prompts()[1:])


async def test_a_repeated_conflict_counts_as_a_repair(origin, monkeypatch):
    work = overtaken(origin, "echo theirs > file") + "; echo ours > file"
    aborts = ["git merge --abort"] * 4
    prompts = use_commands(monkeypatch, origin, work, *aborts, "echo too late > file")
    with pytest.raises(TaskFailedError, match=r"after 3 repairs\. Resolve the merge conflicts"):
        await outcome_of(job_in(origin, "true"))
    assert len(prompts()) == 5


async def test_a_misspelled_field_is_rejected(origin, monkeypatch):
    use_agent(monkeypatch, "text\n")
    payload = json.dumps(asdict(job_in(origin, "true")) | {"reveiw": True})
    async with LocalCluster() as cluster:
        cluster.work(jobs.agent)
        submit = f"coord task submit --queue coding-agents --type run_job --payload '{payload}'"
        output = await Shell(cluster.client.endpoints).run(submit)
        handle = jobs.run_job.handle(output.split()[-1])
        with pytest.raises(TaskFailedError, match=r"payload is not valid.*reveiw"):
            await handle.result()
        assert (await handle.info()).attempt == 1


async def test_a_failed_hook_goes_back_to_the_agent(origin, monkeypatch):
    hooks = "pre-commit", "pre-merge-commit", "pre-push"
    (folder := origin.with_name("hooks")).mkdir()
    for name in hooks:
        (folder / name).write_text(f"#!/bin/sh\necho {name} says no; test -e {name}.fixed\n")
        (folder / name).chmod(0o755)
    work = f"{overtaken(origin, 'touch theirs')}; git config core.hooksPath {folder}; touch ours"
    prompts = use_commands(monkeypatch, origin, work, *[f"touch {one}.fixed" for one in hooks])
    await outcome_of(job_in(origin, "true"))
    assert [re.findall(r"(\S+) says no", one) for one in prompts()[1:]] == [[one] for one in hooks]
    assert {"ours", "theirs", "pre-push.fixed"} <= set(merged_files(origin))


COMMIT = "git add . && git -c user.name=A -c user.email=a@example.invalid commit -m Mine"


@pytest.mark.parametrize(
    ("work", "repair", "words"),
    [
        (f"cd lib && git init && {COMMIT}", "rm -rf lib/.git", "own .git.*\nlib$"),
        ("git init lib", "rm -rf lib/.git", "'lib/' does not have a commit"),
        (f"git checkout -b side && {COMMIT} && git checkout -", "git merge side", "side Mine$"),
    ],
    ids=["nested-repository", "nested-without-commits", "side-branch"],
)
async def test_work_outside_the_commit_goes_back(origin, monkeypatch, work, repair, words):
    prompts = use_commands(monkeypatch, origin, f"mkdir lib; touch lib/file; {work}", repair)
    assert (await outcome_of(job_in(origin, "true"))).commit
    assert merged_files(origin) == {"lib/file": b""}
    (sent_back,) = prompts()[1:]
    assert re.search(words, sent_back)


async def test_a_declared_submodule_is_merged(origin, monkeypatch):
    add = f"git -c protocol.file.allow=always submodule add {origin} lib"
    prompts = use_commands(monkeypatch, origin, add)
    assert (await outcome_of(job_in(origin, "true"))).commit
    assert prompts() == ["Work"]


@pytest.mark.parametrize("given", [{"content": "a\nlarge edit"}, {"path": "a"}, {}])
async def test_an_approved_edit_is_quoted_once(given):
    call = CALL | {"raw_input": given, "diffs": [DIFF | {"new_text": "a\nlarge edit"}]}
    ctx = AsyncMock()
    ctx.step.return_value, ctx.once.return_value = Turn(wants=call), Turn()
    ctx.approve.return_value = {"call": call}
    await jobs.converse(ctx, Path(), job_in(Path(), "true"), Turn(), "Work")
    *_, prompt, approved = ctx.once.await_args.args
    assert (prompt.count("large edit"), approved) == (1, call)


@pytest.mark.parametrize(("value", "prompt"), [(b'"More"', "More"), (b"4.20", "4.20")])
async def test_a_prompt_during_the_tests_precedes_the_push(origin, monkeypatch, value, prompt):
    prompts = use_commands(monkeypatch, origin, "touch first", "touch second")
    began, sent = origin.with_name("began"), origin.with_name("sent")
    test = f"touch {began}; until [ -e {sent} ]; do sleep 0.05; done"
    async with LocalCluster() as cluster:
        cluster.work(jobs.agent)
        handle = await jobs.run_job.submit(job_in(origin, test))
        await eventually(began.exists)
        await cluster.client.tasks.signal(handle.task_id, "prompt", value)
        sent.touch()
        git(origin, "cat-file", "-e", f"{(await handle.result()).commit}:second")
    assert prompts() == ["Work", prompt]


@pytest.mark.parametrize("cut_off", [3, 4])
async def test_an_answer_that_is_cut_off_is_continued(origin, monkeypatch, cut_off):
    async def take_turn(ctx, root, agent, previous: Turn, prompt: str, approved=None) -> Turn:
        client, connection = connected()
        reason = "max_tokens" if previous.number < cut_off else "end_turn"
        connection.prompt.return_value.stop_reason = reason
        return await client.send(connection, "s", previous.number + 1, prompt)

    monkeypatch.setattr(jobs, "take_turn", take_turn)
    if cut_off == 3:
        assert await outcome_of(job_in(origin, "true")) == jobs.Outcome("", None)
    else:
        with pytest.raises(TaskFailedError, match="cut off 4 times"):
            await outcome_of(job_in(origin, "true"))


async def test_a_request_says_that_its_call_has_no_input(origin, monkeypatch):
    use_agent(monkeypatch, "", wants=CALL | {"raw_input": {}})
    async with LocalCluster() as cluster:
        cluster.work(jobs.agent)
        handle = await jobs.run_job.submit(job_in(origin, "true"))
        asked = await cluster.client.tasks.approval_content(await handle.wait_for_approval("tool"))
    assert "any call with this title" in asked["warning"]


async def test_the_command_reports_why_a_job_waits(origin, monkeypatch, capsys):
    monkeypatch.setattr(command, "EXPLAIN_EVERY_S", 0.05)
    monkeypatch.setattr(command, "save_files", lambda _: "saved")  # it needs a real cluster
    printed = []

    def output() -> str:
        printed.append(capsys.readouterr().out)
        return "".join(printed)

    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        url = f"http://127.0.0.1:{closed.getsockname()[1]}"
        model = type(proxy._openai)(base_url=url, api_key="real-key", max_retries=0)
        monkeypatch.setitem(proxy.ROUTES, "/v1/chat/completions", (model, "/chat/completions"))
        async with model, LocalCluster() as cluster:
            handle = await jobs.run_job.submit(job_in(origin, "true"))
            following = asyncio.create_task(
                command.follow(cluster.client, handle.task_id, [handle.task_id])
            )
            await eventually(lambda: "no worker" in output())
            cluster.work(jobs.agent)
            await eventually(lambda: f"ConnectionError: cannot connect to {url}" in output())
            await cluster.client.tasks.cancel(handle.task_id)
            assert not await following
    assert f"not merged: cancelled\n{handle.task_id}  saved" in output()


def test_a_job_must_name_its_agent():
    with pytest.raises(TypeError, match="agent"):
        jobs.Job("Work", "repository", "true")


@pytest.mark.parametrize("bug", PLANTED)
def test_a_planted_bug_matches_the_source(bug):
    _, name, old, _ = PLANTED[bug]
    assert (ROOT / "examples/coding_agents" / name).read_text().count(old) == 1


async def test_a_job_without_a_change_merges_nothing(origin, monkeypatch):
    use_agent(monkeypatch, "")
    async with LocalCluster() as cluster:
        cluster.work(jobs.agent)
        handle = await jobs.run_job.submit(job_in(origin, "false"))
        assert await handle.result() == jobs.Outcome("Done.", None)


async def test_a_push_from_outside_is_merged_and_tested_too(origin, tmp_path, monkeypatch):
    use_agent(monkeypatch, "text\n")
    git(origin, "commit", "--allow-empty", "-m", "Outside")
    git(origin, "branch", "outside")
    git(origin, "reset", "HEAD~")
    test = (
        f"git log --format=%s >> {tmp_path}/tested; git -C {origin} branch coding-agents outside; :"
    )
    async with LocalCluster() as cluster:
        cluster.work(jobs.agent)
        handle = await jobs.run_job.submit(job_in(origin, test))
        git(origin, "merge-base", "--is-ancestor", "outside", (await handle.result()).commit)
    tested = (tmp_path / "tested").read_text().splitlines()
    assert (tested.count("Work"), tested.count("Outside")) == (2, 1)


@pytest.mark.parametrize(
    ("folder", "branch", "words"),
    [("missing", "new", "git clone failed"), ("origin", "main", "git push failed.*checked out")],
)
async def test_a_wrong_target_is_not_retried(origin, monkeypatch, folder, branch, words):
    use_agent(monkeypatch, "text\n")
    async with LocalCluster() as cluster:
        cluster.work(jobs.agent)
        job = job_in(origin.with_name(folder), "true", branch=branch)
        handle = await jobs.run_job.submit(job)
        with pytest.raises(TaskFailedError, match=f"(?s){words}"):
            await handle.result()
        assert (await handle.info()).attempt == 1


async def test_an_agent_that_fails_after_its_call_is_not_repeated(origin, monkeypatch):
    async def take_turn(ctx, root, agent, previous: Turn, prompt: str, approved=None) -> Turn:
        if approved:
            await ctx.exec(["touch", "half-done"], cwd=root / "repo")
            raise RuntimeError("the agent has crashed")
        return Turn(previous.number + 1, "s", prompt, None if previous.number else CALL)

    monkeypatch.setattr(jobs, "take_turn", take_turn)
    async with LocalCluster() as cluster:
        cluster.work(jobs.agent)
        handle = await jobs.run_job.submit(job_in(origin, "true"))
        await handle.wait_for_approval("tool")
        await handle.decide("tool")
        request = await handle.wait_for_approval("tool")
        again = await cluster.client.tasks.approval_content(request)
        assert again == {"call": CALL, "warning": jobs.INTERRUPTED}
        await handle.decide(
            "tool", approve=False, request_id=request.request_id, reason="Once is enough."
        )
        assert await handle.result() == jobs.Outcome("The call is rejected. Once is enough.", None)


async def test_the_guides_commands(origin, monkeypatch):
    use_agent(monkeypatch, "text\n", wants=CALL)
    page = Page("guides/coding-agents.md")
    async with LocalCluster() as cluster:
        cluster.work(jobs.agent)
        shell = Shell(cluster.client.endpoints)
        await shell.run(page.block("run_job").replace("git@example.com:shop.git", str(origin)))
        handle = jobs.run_job.handle(shell.variables["task"])
        shell.variables["request"] = str((await handle.wait_for_approval("tool")).request_id)
        await shell.run(page.block("task reject").splitlines()[-1])
        shell.variables["folder"] = str(origin.with_name("saved"))
        await shell.run(page.block("task files"))
        shell.variables["request"] = str((await handle.wait_for_approval("tool")).request_id)
        assert "raw_input" in await shell.run(page.block("task reject").rpartition("coord")[0])
        *lines, follow = page.block("task pause").splitlines()
        await shell.run("\n".join(lines))
        with pytest.raises(CommandError, match="is cancelled"):
            await shell.run(follow)


async def test_the_guides_retry_runs_the_tests_again(origin, monkeypatch):
    prompts = use_commands(monkeypatch, origin, "touch file")
    monkeypatch.setattr(jobs, "MAX_REPAIRS", 0)
    async with LocalCluster() as cluster:
        cluster.work(jobs.agent)
        handle = await jobs.run_job.submit(job_in(origin, f"test -e {origin}/fixed"))
        with pytest.raises(TaskFailedError, match="not merged"):
            await handle.result()
        (origin / "fixed").touch()
        shell = Shell(cluster.client.endpoints)
        shell.variables["task"] = handle.task_id
        listing, retry = Page("guides/coding-agents.md").block("task retry").splitlines()
        journal = await shell.run(listing)
        shell.variables["entry"] = re.findall(r"(?m)^(\d+) +step +done +commit:", journal)[-1]
        await shell.run(retry)
        assert (await handle.result()).commit
    assert prompts() == ["Work"]


@pytest.mark.parametrize(
    ("arguments", "words"),
    [
        ("repo job --agent codex", "pass a repository, at least one job, --agent and --test"),
        ("--agent codex", "pass a repository"),
        ("origin job --agent codex --test true", "set OPENAI_API_KEY for"),
        ("origin job --agent claude --test true", "-g @agentclientprotocol/claude-agent-acp"),
        ("origin job --agent mine --test true", "mine is not on PATH"),
        ("origin job --agent git --test true --branch main", "main is checked out"),
        ("origin job --agent git --test true --branch a..b", "not a valid branch name"),
        ("empty job --agent git --test true", "has no commits"),
        ("missing job --agent git --test true", "cannot read the repository"),
        ("--budget 0", "at least 1"),
    ],
)
def test_bad_arguments(arguments, words, origin, capsys, monkeypatch):
    git(origin.parent, "init", "empty")
    (programs := origin.with_name("bin")).mkdir()
    (programs / "git").symlink_to(shutil.which("git"))
    monkeypatch.chdir(origin.parent)
    monkeypatch.setenv("PATH", str(programs))
    monkeypatch.setenv("ANTHROPIC_API_KEY", "key")
    monkeypatch.delenv("OPENAI_API_KEY", raising=False)
    assert command.parse(["origin", "job", "--agent=git", "--test=true"]).repository == str(origin)
    with pytest.raises(SystemExit):
        command.parse(arguments.split())
    assert words in capsys.readouterr().err.splitlines()[-1]
