"""`coord task claim`, detached locks and the pre-commit hook, against a cluster in memory."""

from __future__ import annotations

import json
import shlex
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

import pytest

from coord.cli.exits import LOST, NOTHING_TO_DO, REFUSED, USAGE, CommandError
from coord.client import TaskState
from coord.client.blobs.large_values import upload_value
from coord.testing import LocalCluster
from tests.support.pages import Shell
from tests.support.repositories import git, new_repository

Coord = Callable[..., Awaitable[Any]]


@pytest.fixture
def coord(cluster: LocalCluster) -> Coord:
    """Runs a command. Returns its JSON, or the exit code and the message of its failure."""

    async def run(command: str) -> Any:
        try:
            return json.loads(await Shell(cluster.client.endpoints).run(f"coord -o json {command}"))
        except CommandError as error:
            return error.code, str(error)

    return run


@pytest.mark.parametrize("data", [b"\x89PNG\xff", b"\x08\x01", b"A\0\0\0", b"{}\n{}\n", b""])
async def test_a_result_that_is_not_plain_text_is_unchanged(cluster, coord, tmp_path, data):
    await cluster.client.tasks.submit("default", b"x")
    claim = await coord("task claim")
    (tmp_path / "result").write_bytes(data)
    assert "state" in await coord(f"task complete {claim['handle']} --result @{tmp_path}/result")
    assert (await cluster.client.tasks.get(claim["task_id"])).result == data


async def test_a_task_is_claimed_and_completed_once(cluster: LocalCluster, coord: Coord) -> None:
    assert (await coord("task claim"))[0] == NOTHING_TO_DO
    first, second = [(await cluster.client.tasks.submit("default", b"x")).task_id for _ in "12"]
    claim = await coord("task claim --holder ann")
    assert (claim["task_id"], claim["payload"], claim["repeated"]) == (first, "x", False)
    assert await coord("task claim --holder ann") == claim | {"repeated": True}
    for _ in range(2):
        await cluster.advance(minutes=59)
        assert (await coord(f"task renew {claim['handle']}"))["ttl_ms"] == 3_600_000
    complete = f"task complete {claim['handle']} --result done"
    assert await coord(complete) == {"task_id": first, "state": "completed", "repeated": False}
    assert (await coord(complete))["repeated"]
    for other in ("complete --result else", "fail", "release", "renew"):
        assert (await coord(f"task {other} {claim['handle']}"))[0] == LOST
    assert (await cluster.client.tasks.get(first)).result == b'"done"'
    assert (await coord("task claim --holder ann"))["task_id"] == second


async def test_a_stale_handle_is_refused(cluster: LocalCluster, coord: Coord) -> None:
    task_id = (await cluster.client.tasks.submit("default")).task_id
    stale = (await coord("task claim --holder ann --ttl-ms 5000"))["handle"]
    fresh = (await coord("task claim --holder bob --wait-ms 60000"))["handle"]
    guessed = f"{fresh[:-6]}000000"
    for command in ("renew", "complete", "fail", "release"):
        code, message = await coord(f"task {command} {stale}")
        assert (code, "'bob' has claimed it since" in message) == (LOST, True)
        assert (await coord(f"task {command} {guessed}"))[0] == LOST
    await coord(f"task complete {fresh}")
    assert (await coord(f"task complete {stale}"))[0] == LOST  # not mistaken for a repeat
    assert (await cluster.client.tasks.get(task_id)).state is TaskState.COMPLETED


async def test_release_keeps_the_attempt_and_fail_uses_it(
    cluster: LocalCluster, coord: Coord
) -> None:
    task_id = (await cluster.client.tasks.submit("default")).task_id
    seen = []
    for end in ("release", "fail --error flaky", "fail --error never --permanent"):
        claim = await coord("task claim --wait-ms 60000")
        seen.append((claim["attempt"], (await coord(f"task {end} {claim['handle']}"))["state"]))
    assert seen == [(1, "ready"), (1, "scheduled"), (2, "dead")]
    assert (await cluster.client.tasks.get(task_id)).last_error == "never"


async def test_a_cancelled_task_is_lost(cluster: LocalCluster, coord: Coord) -> None:
    task_id = (await cluster.client.tasks.submit("default")).task_id
    handle = (await coord("task claim --holder ann"))["handle"]
    await cluster.client.tasks.cancel(task_id)
    code, message = await coord(f"task complete {handle}")
    assert (code, message.endswith("it is cancelled")) == (LOST, True)


async def test_a_large_payload_is_printed_whole(cluster: LocalCluster, coord: Coord) -> None:
    pointer = await upload_value(cluster.client._core, b"x" * 1_500_000, None, queue="default")
    await cluster.client.tasks.submit("default", pointer)
    assert len((await coord("task claim"))["payload"]) == 1_500_000


async def test_a_detached_lock_lasts_until_its_ttl(cluster: LocalCluster, coord: Coord) -> None:
    take = "lock acquire deploy --detach --wait-ms 0 --purpose v2 --holder"
    first = await coord(f"{take} ann")
    assert (await coord("lock acquire b --detach --holder ann --ttl-ms 15000"))["ttl_ms"] == 15_000
    await cluster.advance(minutes=59)
    assert await coord(f"{take} ann") == first | {"renewed": True}
    await cluster.advance(minutes=50)
    assert await coord(f"{take} bob") == (
        REFUSED,
        "nothing was locked: 'ann' holds deploy for \"v2\", for another 10 min unless renewed",
    )
    assert await cluster.client.locks.acquire("deploy") is None
    assert (await coord("lock release deploy --holder bob"))[0] == LOST
    await cluster.advance(minutes=11)
    assert (await coord(f"{take} bob"))["fencing_token"] > first["fencing_token"]
    assert (await coord("lock release deploy --holder ann"))[0] == LOST
    assert (await coord("lock release deploy --holder bob"))["released"]
    assert await cluster.client.locks.list() == []


async def test_a_repeat_after_a_forced_release_acquires_again(coord: Coord) -> None:
    take = "lock acquire a b --shared --detach --holder ann"
    tokens = (await coord(take))["fencing_tokens"]
    await coord(f"lock release b --token {tokens['b']}")
    again = await coord(take)
    assert not again["renewed"]
    assert again["fencing_tokens"]["b"] > tokens["b"]


@pytest.mark.parametrize(
    "command",
    [
        "lock acquire a --detach",
        "lock acquire a --detach --holder ann -- true",
        "lock acquire a --path",
        "lock acquire a --path --shared --detach --holder ann",
        "lock release a",
        "lock release a --token 1 --holder ann",
    ],
)
async def test_options_that_do_not_fit_are_refused(coord: Coord, command: str) -> None:
    assert (await coord(command))[0] == USAGE


async def test_status_shows_who_does_what_as_text(cluster: LocalCluster, coord: Coord) -> None:
    task_id = (await cluster.client.tasks.submit("default", b"fix \x1b[2J it")).task_id
    await coord("task claim --holder ann")
    await coord("lock acquire db --detach --holder bob --purpose '[red]a\x1b[2J'")
    holdings = (await coord("status"))["holdings"]
    assert [(one["holder"], one["task_id"], one["locks"]) for one in holdings] == [
        ("ann", task_id, []),
        ("bob", "", ["db"]),
    ]
    shown = await Shell(cluster.client.endpoints).run("coord status")
    assert "\x1b" not in shown
    assert r"fix \x1b[2J it" in shown
    assert r"[red]a\x1b[2J" in shown


@pytest.mark.slow
async def test_the_hook_refuses_what_another_holder_has_locked(
    coord: Coord, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    main = new_repository(tmp_path / "main", "other")
    odd = 'api/caf\u00e9 "1".py'
    (main / "api").mkdir()
    for name in (odd, "api/old.py", "free.py"):
        (main / name).write_text(name * 20, "utf-8")
    git(main, "add", ".")
    git(main, "commit", "-m", "Add files")
    monkeypatch.chdir(tmp_path / "other")
    decomposed = shlex.quote(odd.replace("\u00e9", "e\u0301"))
    await coord(f"lock acquire --path {decomposed} api/old.py new/ --detach --holder bob")
    assert await coord("lock check new/a") == {"locked": []}  # its own worktree
    assert (await coord("lock check new/a --holder eve"))[0] == REFUSED
    monkeypatch.chdir(main / "api")
    assert (await coord("lock check ."))[0] == REFUSED
    (main / "new").mkdir()
    changes = [
        (("rm", odd), True),
        (("mv", "api/old.py", "moved.py"), True),
        (("mv", "free.py", "new/free.py"), True),
        (("mv", "free.py", "newer.py"), False),
    ]
    for change, is_refused in changes:
        git(main, *change)
        assert (await coord("lock check") != {"locked": []}) == is_refused, change
        with monkeypatch.context() as patch:
            patch.setenv("COORD_HOLDER", "bob")
            assert await coord("lock check") == {"locked": []}
        git(main, "reset", "--hard")
        (main / "new").mkdir(exist_ok=True)
    assert (await coord("lock release --path ../new --holder bob"))["released"]
    assert await coord("lock check old.py") == {"locked": []}


async def test_the_hook_passes_files_that_a_merge_brings_in(
    coord: Coord, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    main = new_repository(tmp_path / "main", "other")
    (main / "b.py").write_text("1\n2\n3\n")
    git(main, "add", ".")
    git(main, "commit", "-m", "Add a file that both branches change")
    git(tmp_path / "other", "merge", "main")
    (main / "b.py").write_text("one\n2\n3\n")
    git(main, "commit", "-am", "Change its first line")
    (tmp_path / "other" / "b.py").write_text("1\n2\nthree\n")
    (tmp_path / "other" / "a.py").touch()
    git(tmp_path / "other", "add", ".")
    git(tmp_path / "other", "commit", "-m", "Add a file")
    monkeypatch.chdir(tmp_path / "other")
    await coord("lock acquire --path a.py b.py --detach --holder bob")
    monkeypatch.chdir(main)
    git(main, "merge", "--no-ff", "--no-commit", "other")
    assert await coord("lock check") == {"locked": []}
    (main / "a.py").write_text("edited during the merge")
    git(main, "add", ".")
    assert (await coord("lock check"))[0] == REFUSED
