"""Released scripts and programs that a change once broke, on inputs that are easy to overlook."""

from __future__ import annotations

import copy
import io
import json
import pickle
import shlex
from collections.abc import Awaitable, Callable
from contextlib import redirect_stdout, suppress
from pathlib import Path
from typing import Any

import pytest

from coord.cli.exits import CommandError
from coord.client import RunChange, TaskState
from coord.client.tasks.resolving import change_in
from coord.common.released_messages import LOST_LOCK
from coord.common.terminal.stdout import complete_output
from coord.testing import LocalCluster
from tests.support.old_build import NEW, Build
from tests.support.pages import Shell

Coord = Callable[..., Awaitable[Any]]

LIST_TUPLES = """
import json, agentnode, coord.client
print(json.dumps({
    f"{module.__name__}.{name}": kind._fields
    for module in (agentnode, coord.client)
    for name in module.__all__
    if isinstance(kind := getattr(module, name), type) and hasattr(kind, "_fields")
}))
"""


@pytest.fixture
def coord(cluster: LocalCluster) -> Coord:
    async def run(*words: object) -> Any:
        line = shlex.join(["coord", "-o", "json", *map(str, words)])
        return json.loads(await Shell(cluster.client.endpoints).run(line))

    return run


@pytest.mark.slow
def test_a_released_tuple_can_still_be_unpacked(old: Build) -> None:
    before = json.loads(old.run("-c", LIST_TUPLES))
    now = json.loads(NEW.run("-c", LIST_TUPLES))
    assert "coord.client.RunChange" in before
    assert {name: now[name] for name in before} == before


def test_a_change_has_its_codes_without_being_a_longer_tuple() -> None:
    reason = f"{LOST_LOCK} 'a'"
    note = {"reason": reason, "pairs": [], "later": [], "drop": [], "signals": [], "passes": []}
    coded = json.dumps(note | {"cause": "NEW_CALL", "differs_from": 3})
    change, plain = change_in("t1", 5, coded, []), RunChange("t1", 5, reason, (), (), (), (), ())
    assert change == plain == ("t1", 5, reason, (), (), (), (), (), ())
    assert repr(change) == repr(plain)
    for one in change._replace(note=6), copy.deepcopy(change), pickle.loads(pickle.dumps(change)):
        assert (one.cause, one.differs_from) == ("NEW_CALL", 3)
    assert plain.cause == change_in("t1", 5, json.dumps(note), []).cause == "LOST_LOCK"


@pytest.mark.parametrize("word", ["--help", "--wait", "--queue", "--output"])
async def test_an_attached_value_may_be_the_name_of_an_option(
    cluster: LocalCluster, coord: Coord, word: str
) -> None:
    task_id = (await coord("task", "submit", "-q", "q", f"--payload={word}"))["task_id"]
    assert word.encode() in (await cluster.client.tasks.get(task_id)).spec.payload


@pytest.mark.parametrize(("stderr", "stored"), [(b"no such file\n", "no such file\n"), (None, "")])
async def test_a_task_may_fail_with_the_stderr_of_a_process(
    cluster: LocalCluster, stderr: Any, stored: str
) -> None:
    await cluster.client.tasks.submit("q", b"")
    (task,) = await cluster.client.tasks.claim(["q"])
    await cluster.client.tasks.fail(task, stderr)
    assert (await cluster.client.tasks.get(task.task_id)).last_error == stored


class Head(io.StringIO):
    """An unbuffered pipe whose reader leaves after so many writes."""

    def __init__(self, writes: int) -> None:
        super().__init__()
        self._writes = writes

    def write(self, text: str) -> int:
        self._writes -= bool(text)
        if text and self._writes < 0:
            raise BrokenPipeError
        return super().write(text)


@pytest.mark.parametrize("payload", [b"x", b"line\n" * 5_000], ids=["short", "long"])
@pytest.mark.parametrize(("writes", "state"), [(1, TaskState.CLAIMED), (0, TaskState.READY)])
async def test_a_claim_stays_if_its_reader_takes_only_the_handle(
    cluster: LocalCluster, payload: bytes, writes: int, state: TaskState
) -> None:
    task_id = (await cluster.client.tasks.submit("q", payload)).task_id
    with redirect_stdout(Head(writes)) as pipe, suppress(BrokenPipeError):
        await Shell(cluster.client.endpoints).coord("task", "claim", "-q", "q")
    assert pipe.getvalue().startswith("handle") == bool(writes)
    assert (await cluster.client.tasks.get(task_id)).state is state


async def test_a_claim_is_released_if_its_json_has_nowhere_to_go(cluster: LocalCluster) -> None:
    task_id = (await cluster.client.tasks.submit("q", b"x")).task_id
    with redirect_stdout(None), complete_output(), pytest.raises(OSError, match="is closed"):
        await Shell(cluster.client.endpoints).coord("task", "claim", "-q", "q", "-o", "json")
    assert (await cluster.client.tasks.get(task_id)).state is TaskState.READY


async def test_json_lines_that_the_release_submitted_are_recognized(
    cluster: LocalCluster, coord: Coord, tmp_path: Path
) -> None:
    # What a line has, and what 0.8.0 stored for it. It was interrupted before the last line.
    numbers = {"19.90": "19.9", "1e3": "1000.0", "7": "7", "0.10000000000000001": "0.1"}
    for line, stored in enumerate(numbers.values(), 1):
        await cluster.client.tasks.submit("q", f"[{stored}]".encode(), idempotency_key=f"k{line}")
    file = tmp_path / "tasks.jsonl"
    command = "task", "submit", "-q", "q", "--key-prefix", "k", "--jsonl", file
    file.write_text("".join(f'{{"payload": [{one}]}}\n' for one in [*numbers, "2.50"]))
    assert await coord(*command) == {"submitted": 5, "existed": 4}
    assert await coord(*command) == {"submitted": 5, "existed": 5}
    assert (await cluster.client.tasks.list("q"))[-1].spec.payload == b"[2.50]"
    for other in "19.80", "1e999":
        file.write_text(f'{{"payload": [{other}]}}')
        with pytest.raises(CommandError, match=r"line 1: .* different content"):
            await coord(*command)
