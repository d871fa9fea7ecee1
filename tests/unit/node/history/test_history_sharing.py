"""Conversations take linear space, and read back as they were."""

from __future__ import annotations

import json
from contextlib import closing
from pathlib import Path

import pytest
import zstandard

from agentnode import Agent, Context
from coord.client import NotFoundError
from coord.client.runs import inputs
from coord.core.base.levels import HIGHEST_LEVEL
from coord.core.base.values import inline_only
from coord.core.history.state import Erasure
from coord.node.history import history
from coord.node.history.chunks import Splitter, joined
from coord.node.history.pages import Page, PageReader, Wanted
from coord.node.history.records import Copied, unsealed
from coord.node.history.search import find_task
from coord.node.history.shared_bodies import restored, shared
from coord.node.history.store import Store
from coord.testing import LocalCluster
from tests.support.conversations import MESSAGE_BYTES, agent, answer, check_turns, said, talk, text
from tests.unit.node.history.test_history_copies import fill, missed, read
from tests.unit.node.history.test_history_store import gaps, listed, reopen, row, write

TURNS = [pytest.param(40, marks=pytest.mark.slow), pytest.param(200, marks=pytest.mark.long)]


async def used_bytes(cluster: LocalCluster) -> int:
    """Return the size of the history once the cluster has purged its runs."""
    await cluster.client.history.status()
    await cluster.advance(hours=2)
    return (await cluster.client.history.status()).used_bytes


@pytest.mark.parametrize("turns", TURNS)
async def test_a_mailbox_agent_takes_at_most_five_times_its_text(turns: int) -> None:
    async with LocalCluster() as cluster:
        cluster.work(agent)
        before = await used_bytes(cluster)
        await talk(cluster.client, "ann", range(turns))
        assert await used_bytes(cluster) - before <= 5 * turns * 2 * MESSAGE_BYTES
        (task,) = await cluster.client.tasks.list("talk")
        await check_turns(cluster.client, task.task_id, "ann", range(turns), turns)


@pytest.mark.parametrize("turns", TURNS)
async def test_a_chat_takes_at_most_five_times_its_text(turns: int) -> None:
    async with LocalCluster() as cluster:
        cluster.work(agent)
        before, journals, client = await used_bytes(cluster), {}, cluster.client
        for turn in range(turns):
            handle = await answer.submit("ann", text(("ann", turn)))
            await handle.result()
            journals[handle.task_id] = await client.journal.read(handle.task_id)
        assert await used_bytes(cluster) - before <= 5 * turns * 2 * MESSAGE_BYTES

        await client.history.erase(first := next(iter(journals)))
        with pytest.raises(NotFoundError):
            await client.history.get(first)
        for task_id, journal in list(journals.items())[1:]:
            steps = (await client.history.get(task_id)).steps
            assert [(one.outcome, one.input) for one in steps] == [
                (one.outcome, one.input) for one in journal
            ]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("level", "is_shared"), [(HIGHEST_LEVEL, True), (HIGHEST_LEVEL + 1, False)]
)
async def test_sessions_are_shared_only_at_a_level_that_is_served(
    monkeypatch: pytest.MonkeyPatch, level: int, is_shared: bool
) -> None:
    monkeypatch.setattr(history, "LOWEST_LEVEL", level)
    plain = Agent()

    @plain.task()
    async def turn(ctx: Context, number: int) -> None:
        await ctx.step(lambda: said("ann", number), key="session.get_items")

    async with LocalCluster() as cluster:
        cluster.work(plain)
        for number in range(70, 80):
            await (await turn.submit(number)).result()
        assert (await used_bytes(cluster) < 400_000) is is_shared


@pytest.mark.parametrize(
    "value", [b"", b'"', b"x" * 50_000, b'"' * 5_000, b"|\n" * 5_000, bytes(range(256)) * 99]
)
def test_any_bytes_are_joined_as_they_were(value: bytes) -> None:
    splitter = Splitter()
    root = splitter.split([value, b"", value[1:], value])
    assert joined(root, splitter.chunks) == value + value[1:] + value


def test_inputs_survive_another_version_of_zstd() -> None:
    texts = [json.dumps({"messages": said("ann", count)}).encode() for count in (3, 4, 5)]
    first = b"z" + zstandard.ZstdCompressor(level=9, write_checksum=True).compress(texts[0])
    second, base = inputs.compress(texts[1], inputs.Base(inputs._id_of(first), texts[0], 0))
    given = [first, second, inputs.compress(texts[2], base)[0], b"z" + bytes(500)]
    steps = [("key", 1, b"", 0, 0, "", 0, "", "", one, 1) for one in given]
    splitter = Splitter()
    root, rest = unsealed(shared((b"", b"", "", steps), inline_only, splitter)).popitem()
    *found, invalid = [step[9] for step in restored(rest, joined(root, splitter.chunks))[3]]

    assert (found[0] != first, invalid) == (True, given[3])
    base = None
    for stored, expected in zip(found, texts, strict=True):
        assert base is None or stored[1:17] == base.id
        base = inputs._decompress(stored, base)
        assert base.text == expected


def state(turn: int) -> bytes:
    return json.dumps(said("ann", turn // 10)).encode()


def add_turns(store: Store, turns: range) -> None:
    """Add shared turns, one in ten revisions. A new segment starts every 100."""
    for turn in turns:
        write(store, row(turn - 1))
        write(store, row(turn + 1))
        splitter = Splitter()
        body = shared((b"", state(turn), "", ()), inline_only, splitter)
        store.merge([Copied((*row(turn)[:6], body, b"", (turn,)), b"", True)], splitter.chunks)


def has_turns(store: Store, turns: range) -> bool:
    return all(find_task(store, "", turn, 0).body[1] == state(turn) for turn in turns)


@pytest.mark.slow
def test_turns_outlive_older_segments_and_erased_text_does_not(tmp_path: Path) -> None:
    with closing(Store(tmp_path)) as store:
        add_turns(store, range(10, 300, 10))
        write(store, allowed_bytes=1 << 30, now_ms=1_720_000)
        reopen(store)
        assert (listed(store)[0], has_turns(store, range(120, 300, 10))) == (109, True)

        def has_text(turn: int) -> bool:
            files = b"".join(path.read_bytes() for path in tmp_path.iterdir())
            message = text(("ann", turn // 10 - 1)).encode()
            return any(message[at : at + 30] in files for at in range(0, 800, 30))

        write(store, erasures=[(20_000, Erasure("", "t280"))])
        assert has_turns(store, range(290, 291))
        write(store, erasures=[(20_001, Erasure("", "t290"))])
        assert [has_text(turn) for turn in (270, 280, 290)] == [True, False, False]
        assert has_turns(store, range(120, 280, 10))


def test_a_damaged_chunk_costs_its_segment(tmp_path: Path) -> None:
    with closing(Store(tmp_path)) as store:
        add_turns(store, range(10, 150, 10))
        store.close()
        path, words = tmp_path / "00000001.db", text(("ann", 0)).encode()[:20]
        path.write_bytes(path.read_bytes().replace(words, words.upper()))
        store.load()
        assert find_task(store, "", 10, 0).body is None
        assert (gaps(store), has_turns(store, range(120, 150, 10))) == ([(9, 101, "damaged")], True)


@pytest.mark.slow
def test_a_copy_has_whole_pages_and_a_backup_has_each_chunk_once(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("coord.node.history.pages._PAGE_CHUNKS", 100)
    turns = range(10, 300, 10)
    with closing(Store(None)) as source, closing(Store(None)) as copy:
        add_turns(source, turns)
        write(copy, gaps=missed(0, 600))
        fill(source, copy)
        assert has_turns(copy, turns)

        reader, pages = PageReader(keeps_all=True), [Page(0, 0, (), last=600)]
        while pages[-1].last:
            pages.append(read(source, Wanted(0, 600_000, pages[-1].last), reader))
    digests = [digest for page in pages for digest in page.chunks]
    assert len(digests) == len(set(digests))
    with closing(Store(None)) as restored_store:
        write(restored_store)
        assert all(page.merge_into(restored_store) for page in pages[1:])
        assert has_turns(restored_store, turns)
    assert len(unsealed(pages[-1].encode())) == 6  # empty chunks are omitted
