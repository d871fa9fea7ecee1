"""The release of an application in a large repository, or in a folder that is not a project."""

import json
import os
import subprocess
import sys

import pytest

from agentnode.releases.archive import MAX_SOURCE_BYTES
from coord.client import Client
from tests.integration.test_kept_releases import KEY, reaches
from tests.support.agent_processes import agent
from tests.support.cross_products import sampled
from tests.support.repositories import git
from tests.support.rpc import local_node

pytestmark = [pytest.mark.integration, pytest.mark.slow]

APP = """
import importlib, sys
from pathlib import Path

lazy import common.later
from agentnode import Agent, Context

agent = Agent()
HERE = Path(__file__).parent


def editions(names: list[str]) -> dict:
    from common import inner

    tool = importlib.import_module(f"common.tools.{names[0]}")
    found = {"lazy": common.later.EDITION, "inner": inner.rates(), "tool": tool.EDITION}
    sys.path.append("lib")
    for name in names[1:]:
        try:
            found[name] = __import__(name, fromlist=["EDITION"]).EDITION
        except ImportError:
            found[name] = "refused"
    return found


@agent.task()
async def reply(ctx: Context) -> dict:
    return await ctx.step(editions, await ctx.wait("go"))
"""
MINIMAL = """
from agentnode import Agent

agent = Agent()


@agent.task()
def work() -> None: ...
"""
INNER = """
from pathlib import Path

def rates():
    return (Path(__file__).parent / "tables" / "rates.txt").read_text()
"""
NEEDED = {
    "common/__init__.py": "",
    "common/later.py": "EDITION = 'NAME'",
    "common/inner.py": INNER,
    "common/tables/rates.txt": "NAME",
    "common/tools/search.py": "from common.base import EDITION",
    "common/base.py": "EDITION = 'NAME'",
}
UNRELATED = dict.fromkeys(
    ["common/other.py", "billing/other.py", "lib/helper.py", "loose.py"], "EDITION = 'NAME'"
)


def write(folder, files, name="first"):
    for path, text in files.items():
        (folder / path).parent.mkdir(parents=True, exist_ok=True)
        (folder / path).write_text(text.replace("NAME", name))


def repository(folder, name, *, is_large):
    own = {"shop/app.py": APP, "shop/terms.md": "", "shop/plugin.py": "EDITION = 'NAME'"}
    write(folder, own | NEEDED | UNRELATED | {".coordignore": "blocked.py"}, name)
    (folder / "billing/archive.txt").write_bytes(b" " * (MAX_SOURCE_BYTES if is_large else 0))
    git(folder, "init")
    git(folder, "add", ".")
    write(folder, dict.fromkeys(["shop/untracked.py", "shop/blocked.py"], "EDITION = 'NAME'"), name)
    return folder


def dry_run(folder, module, **env):
    command = [sys.executable, "-m", "agentnode", "run", module, "--pin-releases", "--dry-run"]
    return subprocess.run(
        command, cwd=folder, env=os.environ | env, capture_output=True, text=True, check=False
    )


def files_in(done):
    assert done.returncode == 0, done.stderr
    rows = [line.split() for line in done.stdout.splitlines()]
    return {row[1] for row in rows if len(row) == 2 and row[0].replace(",", "").isdigit()}


def test_a_large_repository_gives_the_entry_folder_and_what_it_imports(tmp_path):
    done = dry_run(repository(tmp_path, "first", is_large=True), "shop/app.py")
    assert files_in(done) == {"shop/app.py", "shop/terms.md", "shop/plugin.py", *NEEDED}
    assert "the whole project is too large" in done.stdout

    write(tmp_path, {"common/jobs/main.py": MINIMAL})
    git(tmp_path, "add", "common")
    in_package = dry_run(tmp_path, "common.jobs.main")
    assert files_in(in_package) == {"common/__init__.py", "common/jobs/main.py"}

    (tmp_path / "shop/terms.md").write_bytes(b" " * MAX_SOURCE_BYTES)
    refused = dry_run(tmp_path, "shop/app.py")
    assert refused.returncode == 2
    assert "The largest are shop/terms.md" in refused.stderr


def test_a_narrowed_release_has_the_prompts_that_the_source_reaches(tmp_path):
    prompts = {"prompts/reset_password.txt": "Help the user.", "prompts/refresh_token/a.md": "Hi"}
    source = f"{MINIMAL}path = lambda name: f'prompts/{{name}}'"
    secret = {"prompts/github_token.txt": "hunter2\n"}
    write(tmp_path, {"src/app.py": source, **prompts, **secret})
    (tmp_path / "archive.txt").write_bytes(b" " * MAX_SOURCE_BYTES)
    git(tmp_path, "init")
    git(tmp_path, "add", ".")
    assert files_in(dry_run(tmp_path, "src/app.py")) == {"src/app.py", *prompts}


@sampled(
    pytest.mark.parametrize("variable", ["HOME", "TMPDIR"]),
    pytest.mark.parametrize("place", ["", "shop/"]),
)
def test_a_shared_folder_is_not_the_project(tmp_path, variable, place):
    own = {"app.py": f"{APP}FILES = ['.zshrc', 'openai.txt']", "openai.txt": f"sk-{'a1' * 20}"}
    write(tmp_path / place, own | NEEDED)
    write(tmp_path, UNRELATED | dict.fromkeys([".zshrc", "diary.txt", "taxes/2026.csv"], ""))
    done = dry_run(tmp_path, f"{place}app.py", **{variable: str(tmp_path)})
    assert files_in(done) == {"app.py", *NEEDED}


@pytest.mark.parametrize("is_large", [True, False])
async def test_a_pinned_run_never_imports_the_current_code(tmp_path, is_large):
    unnamed = ["common.other", "billing.other", "helper", "loose"]
    async with local_node() as node, Client(node.address) as client:

        def deploy(name):
            folder = repository(tmp_path / name, name, is_large=is_large)
            env = os.environ | {"COORD_RELEASE_KEY": KEY, "COORD_ENDPOINTS": node.address}
            return agent(folder, "run", "shop/app.py", "--pin-releases", env=env)

        task_id = (await client.tasks.submit("default", b"", type="reply")).task_id
        async with deploy("first"):
            await reaches(client, task_id, lambda task: task.waits_for)
        async with deploy("second"):
            names = ["search", "plugin", "untracked", "blocked", *unnamed]
            await client.tasks.signal(task_id, "go", json.dumps(names).encode())
            task = await reaches(client, task_id, lambda task: task.finished or task.parked)
    assert json.loads(task.result) == {
        **dict.fromkeys(["lazy", "inner", "tool", "plugin"], "first"),
        **dict.fromkeys(unnamed, "refused" if is_large else "first"),
        "untracked": "refused",
        "blocked": "second",
    }
