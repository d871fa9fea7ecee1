"""`ctx.board` and `client.boards`, on a cluster in memory."""

from __future__ import annotations

import asyncio
import gc
from collections import Counter
from dataclasses import dataclass, replace
from datetime import date
from types import SimpleNamespace

import pytest

from agentnode import Agent, Context, NotConnectedError, Retry, TaskContext, WaitTimeoutError
from coord.client import (
    BoardAuthor,
    BoardEntry,
    Client,
    CoordError,
    Credentials,
    DeadlineError,
    NotFoundError,
    PermissionDeniedError,
    Rule,
    StaleFencingTokenError,
    TaskFailedError,
    TaskState,
)
from coord.client.boards.requests import Write
from coord.client.journal_types import JournalCall
from coord.core.boards.state import board_store
from coord.node.metrics.cluster import CLUSTER
from coord.testing import LocalCluster, crash_everywhere
from tests.support.blobs import assert_no_blobs, checked_state

agent = Agent()
LARGE = bytes(range(256)) * 4_200


@dataclass
class Stats:
    count: int = 0
    since: date = date(2030, 1, 1)


def counted(stats: Stats) -> Stats:
    return replace(stats, count=stats.count + 1)


@agent.task()
async def count(ctx: Context, times: int) -> list[int]:
    return [(await ctx.board.update("stats", counted, Stats())).count for _ in range(times)]


@agent.task()
async def total(ctx: Context) -> int:
    return (await ctx.board.get("stats", returns=Stats)).count


@agent.workflow()
def counting(times: int):
    return total.node().after(count.map([2] * 3), count.node(times))


@agent.task()
async def await_key(ctx: Context, key: str = "go", after: int = 0, ms: int | None = None) -> str:
    try:
        entry = await ctx.board.named("b").watch(key, after=after, timeout_ms=ms)
    except WaitTimeoutError:
        return "timed out"
    return repr(entry.value)


def rows(cluster: LocalCluster) -> list[int]:
    return [len(table) for table in board_store(checked_state(cluster)).tables()]


async def test_concurrent_updates_all_apply_and_record_their_author(cluster: LocalCluster) -> None:
    cluster.work(agent, workers=2)
    handle = await counting.start(2, id="w")
    assert await handle.result() == 8
    entry = await cluster.client.boards.of_workflow("w").entry("stats", returns=Stats)
    assert entry.value == Stats(8)
    assert entry.author.node.startswith("count")
    assert entry.author.name.startswith("worker-")
    journal = await cluster.client.journal.read(entry.author.task_id)
    assert [one.key.partition(":")[0] for one in journal] == ["board.update 'stats'"] * 2
    checked_state(cluster)


@pytest.mark.slow
@pytest.mark.parametrize("in_thread", [False, True])
@pytest.mark.parametrize("sample", [6, pytest.param(None, marks=pytest.mark.long)])
async def test_a_crash_anywhere_repeats_no_write_and_changes_no_read(
    in_thread: bool, sample: int | None
) -> None:
    own = Agent()

    @own.task()
    async def awaited(ctx: Context) -> list[object]:
        board = ctx.board.named("b")
        seen = [await board.get("n"), await board.update("n", lambda n: n + 1, 0)]
        seen += [await board.compare_and_set("once", 0, 1), await board.delete("once")]
        return [*seen, (await board.watch("go")).value, [e.key for e in await board.list()]]

    @own.task()
    def blocking(ctx: TaskContext) -> list[object]:
        board = ctx.board.named("b")
        seen = [board.get("n"), board.update("n", lambda n: n + 1, 0)]
        seen += [board.compare_and_set("once", 0, 1), board.delete("once")]
        return [*seen, board.watch("go").value, [e.key for e in board.list()]]

    async def test(cluster: LocalCluster) -> None:
        cluster.work(own, lease_ttl_ms=1_000)
        handle = await (blocking if in_thread else awaited).submit()
        board = cluster.client.boards.named("b")
        await cluster.advance(5)
        await board.set("go", "now")
        assert await handle.result() == [None, 1, True, True, "now", ["go", "n"]]
        assert await board.get("n") == 1
        await cluster.advance(1)
        assert rows(cluster) == [1, 2, 0, 0, 0]

    assert await crash_everywhere(test, sample=sample) >= (sample or 13)


async def test_two_writers_of_one_key(cluster: LocalCluster) -> None:
    board = cluster.client.boards.named("b")
    first, second = await asyncio.gather(board.set("k", 1), board.set("k", 2))
    assert await board.get("k") == (1 if first > second else 2)
    version = max(first, second)
    won = await asyncio.gather(*[board.compare_and_set("k", version, n) for n in (3, 4)])
    assert sorted(won) == [False, True]
    assert await board.get("k") == (3 if won[0] else 4)

    def add(items: list[int]) -> list[int]:
        items.append(len(items))  # it changes its default, and is tried several times
        return items

    await asyncio.gather(*[board.update("list", add, []) for _ in range(6)])
    assert await board.get("list") == [*range(6)]
    assert not await board.delete("k", version=version)
    assert await board.delete("k")
    await board.set("k", 5)
    assert not await board.compare_and_set("k", version, 6), "no version is used twice"


async def test_a_former_holder_can_neither_write_nor_read(cluster: LocalCluster) -> None:
    client = cluster.client
    await client.tasks.submit("q", b"")
    (old,) = await client.tasks.claim(["q"], lease_ttl_ms=1_000)
    await cluster.advance(5)
    (new,) = await client.tasks.claim(["q"])
    board = client.boards.named("b")
    with pytest.raises(StaleFencingTokenError):
        await board.requests.record(
            Write("k", b"1"), JournalCall(old.task_id, old.fencing_token, "a")
        )
    with pytest.raises(StaleFencingTokenError):
        await replace(board.requests, task_id=old.task_id, fencing_token=old.fencing_token).read(
            "k"
        )
    assert await board.entry("k") == BoardEntry("k")
    for value in (b"2", b"3"):  # the second is a repeat of the call
        await board.requests.record(
            Write("k", value), JournalCall(new.task_id, new.fencing_token, "a")
        )
    assert await board.get("k") == 2


async def test_a_watch_holds_no_slot_and_is_explained(cluster: LocalCluster) -> None:
    cluster.work(agent, slots=1)
    board = cluster.client.boards.named("b")
    version = await board.set("old", 1)
    waits = [await await_key.submit(*one) for one in ([], [], ["old", version], ["no", 0, 9_000])]
    await cluster.advance(1)
    why = await cluster.client.tasks.explain(waits[0].task_id)
    assert why.state is TaskState.SUSPENDED
    assert why.summary.endswith("is waiting for a change of key 'go' on board 'b'.")
    assert "coord board set 'b' 'go'" in why.blocked_by[0].unblocks_when
    await board.set("other", 0)
    await cluster.lose_leader()
    await board.set("go", [1])
    await board.clear()
    assert await waits[2].result() == "None"
    await board.set("go", [1])
    assert [await one.result() for one in waits] == ["[1]", "[1]", "None", "timed out"]
    await cluster.advance(1)
    assert rows(cluster) == [1, 1, 0, 0, 0]


async def test_changes_do_not_extend_a_timeout_and_leave_no_watches(cluster: LocalCluster) -> None:
    own = Agent()

    @own.task()
    async def patient(ctx: Context) -> int:
        board = ctx.board.named("b")
        with pytest.raises(WaitTimeoutError, match="board key 'n'"):
            await board.watch("n", until=lambda n: n < 0, timeout_ms=2_500)
        last = await board.get("n")
        both = await asyncio.gather(*[board.watch("n", until=lambda n: n > 3) for _ in range(2)])
        return last * 100 + sum(one.value for one in both)

    cluster.work(own)
    handle = await patient.submit()
    for number in range(5):
        await cluster.client.boards.named("b").set("n", number)
        await cluster.advance(1)
        assert rows(cluster)[3] == [1, 1, 2, 2, 0][number]
    assert await handle.result() == 208


async def test_a_retried_and_a_forked_task_watch_again(cluster: LocalCluster) -> None:
    cluster.work(agent)
    tasks, handle = cluster.client.tasks, await await_key.submit()
    await cluster.advance(1)
    await tasks.cancel(handle.task_id)
    await cluster.advance(1)
    assert rows(cluster) == [0] * 5
    fork = await tasks.fork(handle.task_id, after=1)
    await tasks.retry(handle.task_id)
    await cluster.advance(1)
    await cluster.client.boards.named("b").set("go", 1)
    done = await tasks.wait([handle.task_id, fork.task_id])
    assert [task.result for task in done] == [b'"1"'] * 2


async def test_a_restart_writes_again_and_ends_the_old_watches(cluster: LocalCluster) -> None:
    own = Agent()

    @own.task()
    async def turns(ctx: Context, turn: int = 0) -> list[int]:
        board = ctx.board.named("b")
        total = await board.update("n", lambda n: n + 1, 0)
        stop = asyncio.ensure_future(board.watch(f"stop-{turn}"))
        await ctx.sleep(1_000)
        if turn < 2:
            ctx.restart(turn + 1)
        return [total, (await stop).value]

    cluster.work(own)
    handle = await turns.submit()
    await cluster.advance(5)
    assert rows(cluster) == [1, 1, 0, 1, 0]
    await cluster.client.boards.named("b").set("stop-2", 9)
    assert await handle.result() == [3, 9]


async def test_the_metrics_count_boards_keys_bytes_and_watches(cluster: LocalCluster) -> None:
    def figures() -> list[float]:
        node = SimpleNamespace(state=checked_state(cluster))
        return [one.read(node) for one in CLUSTER if one.name.startswith("coord_board")]

    cluster.work(agent)
    boards, handle = cluster.client.boards, await await_key.submit()
    for name, key in ("ax", "ay", "bx"):
        await boards.named(name).set(key, bytes(10_000))
    await cluster.advance(1)
    assert figures() == [2, 3, pytest.approx(31_000, abs=1_000), 1]
    await cluster.client.tasks.cancel(handle.task_id)
    for name in "ab":
        await boards.named(name).clear()
    await cluster.advance(1)
    assert figures() == [0] * 4


async def test_a_fork_copies_the_board_and_a_purge_removes_it(cluster: LocalCluster) -> None:
    cluster.work(agent)
    boards, handle = cluster.client.boards, await counting.start(1, id="w", retention_ms=60_000)
    await handle.result()
    source = boards.of_workflow("w")
    await source.set("large", LARGE)
    await source.set("medium", "m" * 2_000)
    await cluster.advance(40)
    fork = await handle.fork("total", id="f")
    assert await fork.result() == 7
    copy = boards.of_workflow("f")
    assert await copy.list(omit_values=True) == await source.list(omit_values=True)
    await copy.set("stats", 0)
    assert (await source.get("stats"))["count"] == 7
    waiting = asyncio.ensure_future(source.watch("never"))
    await cluster.advance(30)
    with pytest.raises(NotFoundError):
        await waiting
    assert rows(cluster) == [1, 3, 0, 0, 0]
    assert await copy.get("large", returns=bytes) == LARGE
    await cluster.advance(60)
    assert rows(cluster) == [0] * 5
    assert_no_blobs(cluster)
    assert checked_state(cluster).ctx.refs.count == 0


async def test_large_values_in_a_task_outlive_their_key(cluster: LocalCluster) -> None:
    own = Agent()

    @own.task()
    async def grow(ctx: Context) -> list[bool]:
        board = ctx.board.named("b")
        read = await board.get("k", returns=bytes)
        new = await board.update("k", lambda old: old + b"!", returns=bytes)
        (listed,) = await board.list(returns=bytes)
        await board.clear()
        await ctx.sleep(1_000)
        return [read == LARGE, new == LARGE + b"!", listed.value == new]

    await cluster.client.boards.named("b").set("k", LARGE)
    cluster.work(own)
    assert await (await grow.submit()).result() == [True] * 3
    assert rows(cluster) == [0] * 5


async def test_a_retry_reads_again_only_what_did_not_fit(cluster: LocalCluster) -> None:
    own = Agent()

    @own.task(retry=Retry(2, backoff_initial_ms=5_000))
    async def read(ctx: Context) -> list[int]:
        board = ctx.board.named("b")
        return [await board.get("first"), await board.get("second", returns=int)]

    board = cluster.client.boards.named("b")
    await board.set("first", 1)
    await board.set("second", "two")
    cluster.work(own)
    handle = await read.submit()
    await cluster.advance(1)
    await board.set("first", 10)
    await board.set("second", 2)
    assert await handle.result() == [1, 2]


async def test_bad_input_names_its_cause_and_changes_nothing(cluster: LocalCluster) -> None:
    board = cluster.client.boards.named("b")
    await board.set("raw", b"\xff")
    await board.set("list", [1])
    before = await board.list(returns=bytes)
    for call, kind, words in (
        (board.get("raw"), ValueError, "returns=bytes"),
        (board.set("k", float("nan")), ValueError, "board key 'k' cannot be stored"),
        (board.set("", 1), CoordError, "key must not be empty"),
        (board.set("k" * 257, 1), CoordError, "at most 256"),
        (board.compare_and_set("raw", None, 1), TypeError, "version of an entry"),
        (board.update("k", lambda _: b"\xff"), ValueError, "returns=bytes"),
        (board.update("k", lambda _: "x", returns=int), ValueError, "cannot be stored"),
        (board.update("list", lambda items: items.append(2)), TypeError, "erase its list"),
        (board.update("k", lambda seen: seen.update(a=1), {}), TypeError, "erase its dict"),
        (board.update("k", lambda seen: seen.add(1), set()), TypeError, "erase its set"),
        (board.update("k", lambda n: n + 1), TypeError, "first value as default="),
        (board.update("list", lambda n: n + 1), TypeError, "^can only concatenate"),
        (board.update("k", lambda _: [{"a": {1: 1}}]), TypeError, r"returns=dict\[int"),
        (board.get("k", Stats), TypeError, "pass a type as returns="),
        (board.update("k", sorted, list[int]), TypeError, "pass a type as returns="),
        (board.set(7, 1), TypeError, "key must be text, not int"),
        (board.get(None), TypeError, "key must be text"),
        (board.update("k", asyncio.sleep), TypeError, "plain function"),
        (board.watch("k", timeout_ms=60_000), DeadlineError, "board key 'k'"),
        (cluster.client.boards.named("").get("k"), CoordError, "board or workflow_id"),
        (cluster.client.boards.of_workflow("none").set("k", 1), NotFoundError, "none"),
    ):
        with pytest.raises(kind, match=words):
            await call
    assert await board.list(returns=bytes) == before
    assert await board.update("list", lambda _: None, returns=list | None) is None
    assert await board.update("k", lambda _: None, "owner") is None
    with pytest.raises(TypeError, match="name must be text, not int"):
        cluster.client.boards.named(7)


async def test_a_key_has_the_type_of_its_default(cluster: LocalCluster) -> None:
    own, board, missing = Agent(), cluster.client.boards.named("b"), object()
    for key, change, default, expected in (
        ("record", lambda old: counted(old), Stats(), Stats(2)),  # noqa: PLW0108
        ("set", lambda old: old | {len(old)}, set(), {0, 1}),
        ("tuple", lambda old: (*old, len(old)), (), (0, 1)),
        ("counter", lambda old: old + Counter("a"), Counter(), Counter("aa")),
        ("bytes", lambda old: old + b"\xff", b"", b"\xff\xff"),
    ):
        await board.update(key, change, default)
        for found in (await board.update(key, change, default), await board.get(key, default)):
            assert (type(found), found) == (type(expected), expected)
    assert await board.get("tuple", missing) == [0, 1]
    for _ in range(2):
        votes = await board.update("n", lambda n: {1: n.get(1, 0) + 1}, {}, returns=dict[int, int])
    assert votes == {1: 2}

    @own.task()
    async def read(ctx: Context) -> int:
        return (await ctx.board.named("b").get("record", Stats())).count

    cluster.work(own)
    assert await (await read.submit()).result() == 2


@pytest.mark.slow
@pytest.mark.filterwarnings("ignore:coroutine .* was never awaited")
async def test_a_write_that_is_never_awaited_fails_its_task(cluster: LocalCluster) -> None:
    own = Agent()
    calls = {
        "set": ("k", 1),
        "compare_and_set": ("k", 0, 1),
        "update": ("k", abs, 1),
        "delete": ("k",),
        "clear": (),
    }

    @own.task()
    async def forgets(ctx: Context, name: str) -> None:
        getattr(ctx.board.named("b"), name)(*calls[name])
        await ctx.board.named("b").set("other", 1)

    cluster.work(own)
    for name in calls:
        with pytest.raises(TaskFailedError, match=f"use `await ctx.board.{name}`"):
            await (await forgets.submit(name)).result()
    gc.collect()  # so that the warnings are issued under this test's filter


async def test_misuse_in_a_task_names_the_remedy(cluster: LocalCluster) -> None:
    own = Agent()

    @own.task(retry=Retry(1))
    async def inside(ctx: Context) -> None:
        await ctx.step(lambda: ctx.board.named("b").watch("k"), key="watch")

    @own.task()
    async def alone(ctx: Context) -> None:
        await ctx.board.set("k", 1)

    @own.task(retry=Retry(1))
    async def writer(ctx: Context) -> None:
        await ctx.board.named("b").set("k", 1)

    @own.task(retry=Retry(1))
    async def hedging(ctx: Context) -> None:
        await ctx.call(writer.options(hedge_after_ms=1_000))

    cluster.work(own)
    for task, words in ((inside, "outside the step"), (alone, "named"), (hedging, "hedged task")):
        with pytest.raises(TaskFailedError, match=words):
            await (await task.submit()).result()
    with pytest.raises(NotConnectedError, match="LocalCluster"):
        await alone()


async def test_a_lease_opens_the_boards_of_its_workflows_and_no_other() -> None:
    own = Agent()

    @own.task()
    async def probe(ctx: Context) -> list[bool]:
        found, mine = [], ctx.board
        others = [mine.of_workflow("outer"), mine.of_workflow("other"), mine.named("chat-1")]
        for board in (mine, *others, mine.named("secret")):
            try:
                found.append(await board.update("k", lambda _: True))
            except PermissionDeniedError:
                found.append(False)
        return found

    @own.workflow()
    def inner():
        return probe.node()

    @own.workflow()
    def outer():
        return inner.node()

    async with LocalCluster(roles=["reader"]) as cluster:
        admin = cluster.client
        texts = ("work queue", "read board:chat-*", "write board:chat-*")
        await admin.auth.put_role("narrow", [rule for text in texts for rule in Rule.parse(text)])
        await admin.auth.put_user("worker", ["narrow"])
        await (await inner.start(id="other")).cancel()
        cluster.work(own)
        assert await (await outer.start(id="outer")).result() == [True, True, False, True, False]
        author = (await admin.boards.named("chat-1").entry("k")).author
        assert author == BoardAuthor(author.task_id, "probe", "worker", "worker")
        token = (await admin.auth.create_token("worker")).text
        async with Client(admin.endpoints, credentials=Credentials(token)) as outside:
            with pytest.raises(PermissionDeniedError):
                await outside.boards.of_workflow("outer").get("k")
            with pytest.raises(PermissionDeniedError):
                await outside.boards.named("secret").set("k", LARGE)
            assert [one.name for one in await outside.boards.list("chat-")] == ["chat-1"]


async def test_boards_count_against_the_quota_of_their_namespace(cluster: LocalCluster) -> None:
    await cluster.client.cluster.set_namespace_quota("team", limit_bytes=1 << 20)
    async with Client(cluster.client.endpoints, namespace="team") as client:
        board = client.boards.named("b")
        await board.set("a", bytes(700_000))
        with pytest.raises(CoordError, match="quota"):
            await board.set("b", bytes(700_000))
        await board.set("a", bytes(700_001))
        assert await cluster.client.boards.list() == []
        await board.clear()
        await cluster.advance(1)
        await board.set("b", bytes(700_000))
