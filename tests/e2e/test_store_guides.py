"""The guides to the store, and the changes of members in docs/operations/cluster.md, work when
they are pasted into a shell."""

from __future__ import annotations

import re
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from coord.localcluster import LocalCluster, free_base_port
from tests.support.pages import Page
from tests.support.pasting import paste, until_logged

pytestmark = pytest.mark.integration
needs_jq = pytest.mark.skipif(not shutil.which("jq"), reason="install jq")


class Reader:
    """Pastes commands in a folder, with a local cluster of its own."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.base_port = free_base_port(3)

    def paste(self, script: str) -> str:
        """Nothing is installed: test_cluster_script.py covers that part of scripts/cluster."""
        up = f"coord local up --no-web --base-port {self.base_port}"
        script = re.sub(r"(scripts/cluster|coord local) up", up, script)
        return paste(script.replace("source .venv/bin/activate\n", ""), self.folder)

    def follow(self, name: str) -> str:
        return self.paste("".join(Page(name).blocks("bash")))


@pytest.fixture
def reader(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Reader]:
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))
    yield Reader(tmp_path)
    LocalCluster(tmp_path / "coord" / "cluster").down(grace_ms=0, wipe=True)


@pytest.mark.slow
def test_a_key_survives_the_leader(reader: Reader) -> None:
    printed = reader.follow("guides/local-cluster.md")
    (killed,) = re.findall(r"^killed (n\d)$", printed, re.MULTILINE)
    before, after = printed.split(f"killed {killed}")
    assert f"leader {killed} " in before
    assert "hello" in after
    assert re.search(rf"^{killed} .* unreachable", after, re.MULTILINE)
    assert after.endswith("stopped n1, n2, n3\n")


@pytest.mark.slow
@needs_jq
def test_the_queries_of_the_command_line_guide(reader: Reader) -> None:
    page = Page("guides/cli.md")
    printed = reader.paste("".join(page.blocks("bash")) + page.block("--jsonl"))
    check_queries(printed)
    assert printed.endswith(
        "3 tasks submitted\n3 tasks submitted, 3 of them by an earlier command\n"
    )


def check_queries(printed: str) -> None:
    for name in ("ada", "grace"):
        assert f"sent to {name}@example.org" in printed
    assert "no worker is connected to queue 'emails'" in printed
    assert "limit 'mail-server' is paused" in printed
    assert re.search(r"^deploy .*ada", printed, re.MULTILINE)
    assert re.search(r"^config/model +large", printed, re.MULTILINE)
    assert "\nexit code 1\n" in printed


@pytest.mark.long
@needs_jq
@pytest.mark.timeout(600)
def test_the_pages_work_in_sequence_and_when_repeated(reader: Reader) -> None:
    for _ in range(2):
        reader.follow("guides/local-cluster.md")
        check_queries(reader.follow("guides/cli.md"))
        page = Page("guides/client.md")
        (script,) = page.blocks("bash")
        script += "".join(f"python - <<'END'\n{one}END\n" for one in page.blocks("python"))
        printed = reader.paste(script)
        assert printed.startswith("already up\n")
        assert printed.endswith("b'HELLO'\nb'bonjour'\n100 of 100 done\n")


@pytest.mark.long
def test_a_holder_regains_its_lock_after_an_outage(reader: Reader) -> None:
    page = Page("guides/coordination.md")
    (reader.folder / "holder.py").write_text(page.block("# holder.py"))
    script = page.block("python holder.py").replace("holder.py", "holder.py >log")
    script = script.replace("sleep 3;", until_logged("acquired with"))
    script = script.replace("sleep 10;", until_logged("lost"))
    again = "until [ $(grep -c 'acquired with' log) = 2 ]; do kill -0 $!; sleep 0.02; done\n"
    reader.paste(page.block("scripts/cluster up") + script.replace("sleep 5;", again))
    log = (reader.folder / "log").read_text()
    acquired = r"acquired with token (\d+)\n"
    found = re.fullmatch(rf"{acquired}(?:write failed.*\n)+lost\n{acquired}", log)
    assert found, log
    assert int(found[1]) < int(found[2])


@pytest.mark.long
@needs_jq
def test_a_cluster_grows_from_one_node_and_replaces_its_founders(tmp_path: Path) -> None:
    blocks = Page("operations/cluster.md").blocks("bash")
    script = "".join(one for one in blocks if "127.0.0.1:84" in one or "add_node" in one)
    # The page appends a node's number to 840 and 850.
    tens = free_base_port(20) // 10 + 1
    script = script.replace(":840", f":{tens}").replace(":850", f":{tens + 10}")
    status = paste(script, tmp_path).rpartition("\ncluster coord ")[2]
    assert re.findall(r"^(n\d) .* (?:leader|follower) ", status, re.MULTILINE) == ["n4", "n5", "n6"]
    assert "hello" in status
