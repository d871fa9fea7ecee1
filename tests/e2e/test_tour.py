"""The README and the guides to durable agents work on real nodes."""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from coord.localcluster import LocalCluster, free_base_port
from tests.support.page_project import save_files
from tests.support.pages import Page
from tests.support.pasting import paste, until_logged
from tests.support.ports import free_port

pytestmark = pytest.mark.integration


@pytest.fixture
def port(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[int]:
    """Give `coord local` a directory of its own and a free base port, and clean up after it."""
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))
    yield free_base_port(3)
    LocalCluster(tmp_path / "coord" / "cluster").down(wipe=True)


def commands(page: Page, port: int) -> str:
    """Return the page's commands, from the start of its cluster onward."""
    _, up, rest = "".join(page.blocks("bash")).partition("coord local up")
    return f"{up} --no-web --base-port {port}{rest}"


@pytest.mark.slow
def test_the_first_program_of_the_readme_resumes_after_a_kill(tmp_path: Path) -> None:
    page = Page("../README.md")
    (tmp_path / "app.py").write_text(page.block("# app.py"))
    _, *lines = page.block("$ python app.py").splitlines()
    script = "\n".join(line[2:] for line in lines if line.startswith("$ "))
    paste("exec >log\n" + script.replace("sleep 4;", until_logged("writing body")), tmp_path)
    shown = [line for line in lines if not line.startswith("$ ")]
    assert (tmp_path / "log").read_text().splitlines() == shown


@pytest.mark.long
def test_the_readme_starts_a_cluster_and_a_chaos_test(port, tmp_path):
    _, _, script = Page("../README.md").block("scripts/cluster up").partition("\n")
    script = script.replace("scripts/cluster", "coord local").replace("duration 30", "duration 5")
    # The default endpoints are those of the default base port.
    up = f"coord local up --no-web --base-port {port}"
    printed = paste(f'{up}\nexport COORD_ENDPOINTS="$(coord local endpoints)"\n{script}', tmp_path)
    assert "completed" in printed
    assert printed.count("follower") >= 2


@pytest.mark.long
def test_the_tutorial_works_when_pasted(port: int, tmp_path: Path) -> None:
    page = Page("guides/tutorial.md")
    save_files(page, tmp_path)
    script = "".join(page.blocks("bash")[1:]).partition("coord local up")[0]
    script = script.replace("kill $!", f"{until_logged('waiting for approval')}kill $!")
    script = script.replace("kill -9", f"{until_logged('the causes')}kill -9")
    paste(f"exec >log 2>&1\n{script}{commands(page, port)}", tmp_path)
    printed = (tmp_path / "log").read_text()
    assert printed.count("ask_model:") == 3
    assert "\nPublished\n" in printed
    assert printed.count("asking: the history") == printed.count("published:") == 1
    assert '"Published"' in printed
    assert "1 passed" in printed


@pytest.mark.slow
def test_the_script_of_the_concepts_prints_what_the_page_shows(tmp_path: Path) -> None:
    page = Page("guides/concepts.md", "")
    (name,) = save_files(page, tmp_path)
    assert [paste(f"python {name}", tmp_path)] == page.blocks("text")


@pytest.mark.slow
def test_the_first_deploy_stores_a_release(cluster: LocalCluster, tmp_path: Path) -> None:
    (tmp_path / "app.py").write_text(Page("guides/tutorial.md").block("# reporter.py"))
    (deploy,) = Page("guides/deploying.md", "").blocks("bash")
    script = f"export COORD_ENDPOINTS={','.join(cluster.endpoints)}\n"
    script += deploy.replace("app.py\n", "app.py >log 2>&1 &\n")
    script += until_logged("worker started") + "coord deployment list"
    assert " current " in paste(script, tmp_path)


def on_secured_nodes(script: str, port: int) -> str:
    """Replace the production guide's local cluster with its servers, on loopback addresses."""
    init, users = Page("guides/production.md", "Move to servers").blocks("bash")
    for n in (1, 2, 3):
        init = init.replace(f"10.0.0.{n}", f"127.0.0.1:{port + n - 1}")
        init += f"coord serve --config cluster/n{n}/coord.toml &\n"
    init += "until coord --credentials cluster/admin.credentials task list; do kill -0 $!; done\n"
    script = "\n".join(line for line in script.splitlines() if "coord local" not in line)
    script = script.replace("agentnode", "COORD_CREDENTIALS=worker.credentials agentnode")
    return init + users + script.replace("python", "COORD_CREDENTIALS=web.credentials python")


@pytest.mark.long
@pytest.mark.skipif(not shutil.which("curl"), reason="install curl")
@pytest.mark.parametrize("secured", [False, True])
def test_the_production_guide_works_when_pasted(port: int, tmp_path: Path, secured: bool) -> None:
    page = Page("guides/production.md", "", "Run it on three nodes")
    save_files(page, tmp_path)
    script = commands(page, port).replace("--port 8000", f"--port {(web := free_port())}")
    script = script.replace(":8000/", f":{web}/")
    script = script.replace("say tea", f"{until_logged('Uvicorn running')}say tea")
    script = on_secured_nodes(script, port) if secured else script
    prelude = "trap 'kill -9 $(jobs -p) || true' EXIT\nexport no_proxy=127.0.0.1\nexec >>log 2>&1"
    paste(f"{prelude}\n{script}", tmp_path)
    printed = (tmp_path / "log").read_text()
    assert "Your tea is on its way." in printed
    assert printed.count("ordered:") == 1
    assert printed.count("tool-approval-request") == 2
