"""The revisions that deleting commands print, and `coord kv get --revision`."""

from __future__ import annotations

import json
from collections.abc import AsyncIterator

import pytest

from coord.cli.exits import CommandError
from coord.client import DeadlineError, NotFoundError, Put
from coord.testing import LocalCluster
from tests.support.cli import Cli
from tests.support.pages import Shell


@pytest.fixture
async def cluster() -> AsyncIterator[LocalCluster]:
    async with LocalCluster(seed=1) as running:
        yield running


@pytest.mark.parametrize("output", ["table", "json"])
@pytest.mark.parametrize(
    "command",
    [
        "kv del --all",
        "queue delete q --force",
        "task bulk cancel --all --yes",
        "task bulk delete --all --yes",
        "board clear b",
        "topic delete t",
        "topic unsubscribe t s",
        "topic discard t s --all",
        "mailbox delete m --force",
        "history erase --queue q",
        "erase --board b --yes",
    ],
)
async def test_a_command_prints_its_revision(
    cluster: LocalCluster, capsys: pytest.CaptureFixture[str], command: str, output: str
) -> None:
    client, shell = cluster.client, Shell(cluster.client.endpoints)
    await client.tasks.submit("q")
    await client.tasks.cancel((await client.tasks.submit("q")).task_id)
    await client.mailboxes.send("m", b"1")
    await shell.run("coord board set b k 1\ncoord topic create t\ncoord topic subscribe t s")
    before = await client.kv.put("k", "v")
    printed = await shell.run(f"coord {command} -o {output}")
    if output == "json":
        revision = json.loads(printed)["first_revision" if "bulk" in command else "revision"]
    else:
        assert "revision" not in printed
        revision = int(capsys.readouterr().err.partition("began at revision ")[2].split()[0])
    # The command's session takes one revision, and a queue's cancelled task another.
    assert revision == before + 2 + command.startswith("queue delete")


async def test_more_keys_than_one_read_may_touch_are_found(cluster: LocalCluster) -> None:
    kv, shell = cluster.client.kv, Shell(cluster.client.endpoints)
    keys = [f"a/users/{n:05}" for n in range(7_000)]
    for at in range(0, len(keys), 500):
        await kv.txn(success=[Put(key, "v") for key in keys[at : at + 500]])
    revision = json.loads(await shell.run("coord kv del a/ --prefix -o json"))["revision"]
    assert revision == (await kv.history(keys[0]))[0].revision
    printed = await shell.run(f"coord kv get '' --prefix --revision {revision - 1} -o json")
    assert [one["key"] for one in json.loads(printed)["kvs"]] == keys
    for limit in (1, 6_999, 7_000):
        found = await kv.range("a/", "a0", revision=revision - 1, limit=limit)
        assert (len(found.kvs), found.count, found.more) == (limit, 7_000, limit < 7_000)


async def test_errors_name_the_revision(cluster: LocalCluster) -> None:
    kv, shell = cluster.client.kv, Shell(cluster.client.endpoints)
    old, new = await kv.put("k", "old"), await kv.put("k", "new")
    assert await shell.run(f"coord kv get k --revision {old} --value-only") == "old"
    await kv.compact(new)
    for arguments, message in {
        f"k --revision {old}": f"revision {old} has been compacted, .* begins at {new}: read",
        "k --prefix --revision 999": "revision 999 is in the future",
        f"other --revision {new}": f"not found at revision {new}",
    }.items():
        with pytest.raises(CommandError, match=message):
            await shell.run(f"coord kv get {arguments}")


def test_a_failed_deletion_prints_its_revision_unless_it_was_rejected(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    cli = Cli(monkeypatch, capsys)
    cli.client.replies["queues.delete"] = DeadlineError("no response", "DEADLINE_EXCEEDED")
    assert "may have begun at revision 42" in cli("queue", "delete", "q").err
    cli.client.replies["queues.delete"] = NotFoundError("no queue", "QUEUE_NOT_FOUND")
    assert "revision" not in cli("queue", "delete", "q").err
