"""Named blobs, through the client and the command line."""

from __future__ import annotations

import asyncio
import io
import json
import random
from collections.abc import AsyncIterator, Iterator
from pathlib import Path
from typing import Any

import pytest

from coord.cli.exits import CommandError
from coord.client import (
    Client,
    FailedPreconditionError,
    InvalidArgumentError,
    NotFoundError,
    ResourceExhaustedError,
)
from coord.client.blobs.transfer import WRITE_BLOB
from coord.common.pointers import CHUNK_BYTES, MAX_BLOB_BYTES
from coord.core.attachments.commands import WriteBlob
from coord.core.batch import Batch
from coord.core.machine import Machine
from coord.node.rpc.services.context import Backend
from coord.testing import LocalCluster
from tests.support.blobs import assert_no_blobs, checked_state
from tests.support.pages import Shell

DATA = random.Random(1).randbytes(2 * CHUNK_BYTES + 5)


async def write(cluster: LocalCluster, **fields: Any) -> Any:
    return await cluster.client._core.write(
        WRITE_BLOB, lambda header: WRITE_BLOB.request(header=header, **fields), None
    )


async def pieces() -> AsyncIterator[bytes]:
    for piece in DATA[:3], b"", DATA[3:]:
        yield piece


@pytest.mark.parametrize(
    ("data", "most"),
    [(DATA[:65_536], 4), (DATA[:65_537], 1), (bytes(200_000), 1)],
    ids=["small", "large", "compressible"],
)
async def test_only_large_chunks_take_turns(monkeypatch, data: bytes, most: int) -> None:
    submit, running, counts = Backend.submit, [], []

    async def slowly(backend: Backend, kind: Any, call: Any, command: Any, *rest: Any) -> Any:
        if not isinstance(command, WriteBlob):
            return await submit(backend, kind, call, command, *rest)
        running.append(command)
        counts.append(len(running))
        await asyncio.sleep(0.1)
        running.pop()
        return await submit(backend, kind, call, command, *rest)

    monkeypatch.setattr(Backend, "submit", slowly)
    async with LocalCluster() as cluster:
        await asyncio.gather(*[cluster.client.blobs.put(name, data) for name in "abcd"])
    assert max(counts) == most


async def test_every_source_and_size_reads_back(tmp_path: Path) -> None:
    (tmp_path / "in").write_bytes(DATA)
    sources = [bytearray(DATA), tmp_path / "in", io.BytesIO(DATA), [DATA[:9], DATA[9:]], pieces()]
    async with LocalCluster() as cluster:
        blobs = cluster.client.blobs
        for source in sources:
            assert (await blobs.put("b", source)).size == len(DATA)
            assert await blobs.get("b") == DATA
        for size in 0, 1, CHUNK_BYTES, CHUNK_BYTES + 1:
            await blobs.put("b", DATA[:size])
            assert await blobs.download("b", tmp_path / "out") == size
            assert (tmp_path / "out").read_bytes() == DATA[:size]
        assert (await blobs.delete("b"), await blobs.delete("b")) == (True, False)
        await cluster.advance(1)
        assert_no_blobs(cluster)


async def test_listing_pages_by_prefix_within_a_namespace() -> None:
    async with LocalCluster() as cluster, Client(namespace="other") as other:
        blobs = cluster.client.blobs
        stored = [await blobs.put(name, b"x") for name in ("a", "b/1", "b/2", "c")]
        await other.blobs.put("b/3", b"y")
        assert await blobs.list() == stored
        assert await blobs.list("b/") == stored[1:3]
        assert await blobs.list(limit=3) == stored[:3]
        with pytest.raises(NotFoundError, match="'b/3' does not exist"):
            await blobs.get("b/3")


async def test_a_reader_never_gets_a_mix_or_a_short_stream(tmp_path: Path) -> None:
    async with LocalCluster() as cluster:
        blobs = cluster.client.blobs
        await blobs.put("b", DATA)
        chunks = blobs.stream("b")
        await anext(chunks)
        await blobs.put("b", DATA[::-1])
        with pytest.raises(FailedPreconditionError, match="replaced while it was being read"):
            await anext(chunks)
        chunks = blobs.stream("b")
        await anext(chunks)
        await blobs.delete("b")
        with pytest.raises(NotFoundError):
            await anext(chunks)
        (tmp_path / "out").write_bytes(b"old")
        with pytest.raises(NotFoundError):
            await blobs.download("b", tmp_path / "out")
        assert [one.read_bytes() for one in tmp_path.iterdir()] == [b"old"]  # noqa: ASYNC240


async def test_a_failed_upload_keeps_the_old_blob_and_frees_its_chunks() -> None:
    def failing() -> Iterator[bytes]:
        yield DATA
        raise OSError("the source broke")

    async with LocalCluster() as cluster:
        blobs = cluster.client.blobs
        await blobs.put("b", b"old")
        with pytest.raises(OSError, match="the source broke"):
            await blobs.put("b", failing())
        await cluster.advance(1)
        assert await blobs.get("b") == b"old"
        assert len(checked_state(cluster).task_tables.blobs.chunks) == 1


async def test_an_abandoned_upload_expires() -> None:
    async with LocalCluster() as cluster:
        begun = await write(cluster, name="b", data=DATA[:CHUNK_BYTES])
        pointer = (await write(cluster, queue="q", data=b"complete", last=True)).pointer
        await cluster.advance(minutes=9)
        assert len(checked_state(cluster).task_tables.blobs.contents) == 2
        await cluster.advance(minutes=2)
        assert_no_blobs(cluster)
        with pytest.raises(NotFoundError, match="upload has expired"):
            await write(cluster, name="b", upload=begun.upload, offset=CHUNK_BYTES, last=True)
        with pytest.raises(NotFoundError, match="upload has expired"):
            await cluster.client.tasks.submit("q", pointer)


async def test_an_upload_continues_through_a_failover() -> None:
    async def interrupted() -> AsyncIterator[bytes]:
        yield DATA
        outages.append(asyncio.ensure_future(cluster.lose_leader(3)))
        yield DATA

    outages: list[asyncio.Future[None]] = []
    async with LocalCluster() as cluster:
        await cluster.client.blobs.put("b", interrupted())
        await outages[0]
        assert await cluster.client.blobs.get("b") == DATA * 2


async def test_blobs_count_against_the_quota_of_their_namespace() -> None:
    async with LocalCluster() as cluster:
        client = cluster.client
        await client.cluster.set_namespace_quota("", limit_bytes=4 * CHUNK_BYTES)
        await client.blobs.put("a", DATA)
        with pytest.raises(ResourceExhaustedError, match="namespace"):
            await client.blobs.put("b", DATA)
        await client.blobs.delete("a")
        await cluster.advance(1)
        await client.blobs.put("b", DATA)


async def test_concurrent_uploads_put_one_chunk_at_a_time_into_the_log(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    apply, chunks = Machine.apply, []

    def counted(machine: Machine, batch: Batch) -> Any:
        chunks.append(sum(isinstance(one.command, WriteBlob) for one in batch.requests))
        return apply(machine, batch)

    monkeypatch.setattr(Machine, "apply", counted)
    async with LocalCluster() as cluster:
        data = DATA[: 2 * CHUNK_BYTES - 1]
        await asyncio.gather(*(cluster.client.blobs.put(name, data) for name in "abcd"))
    assert (sum(chunks), max(chunks)) == (8, 1)


async def test_bad_input_names_its_cause(tmp_path: Path) -> None:
    with (tmp_path / "sparse").open("wb") as file:
        file.truncate(MAX_BLOB_BYTES + 1)
    async with LocalCluster() as cluster:
        blobs: Any = cluster.client.blobs
        for source, kind, text in (
            (tmp_path / "sparse", InvalidArgumentError, r"\(1 GiB\), which is the limit"),
            ("text", TypeError, r"text\.encode\(\)"),
            (["text"], TypeError, "must yield bytes, not str"),
        ):
            with pytest.raises(kind, match=text):
                await blobs.put("b", source)
        for fields, text in (
            ({"name": "b", "data": b"short"}, "every chunk except the last"),
            ({"name": "b", "offset": 1, "last": True}, "the upload has 0 bytes"),
            ({"name": "b", "offset": MAX_BLOB_BYTES + 1, "last": True}, "at most"),
            ({"name": "b", "queue": "q", "last": True}, "exactly one"),
        ):
            with pytest.raises(InvalidArgumentError, match=text):
                await write(cluster, **fields)
        assert_no_blobs(cluster)


async def test_the_command_line(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(b"piped\r\n")))
    (tmp_path / "in").write_bytes(DATA)
    async with LocalCluster() as cluster:
        run = Shell(cluster.client.endpoints).run
        assert json.loads(await run("coord blob put a in -o json"))["size"] == len(DATA)
        await run("coord blob put b -\ncoord blob get a out")
        assert (tmp_path / "out").read_bytes() == DATA
        assert await cluster.client.blobs.get("b") == b"piped\r\n"
        assert await run("coord blob get b") == "piped\n"
        assert "512 KiB" in await run("coord blob list")
        await run("coord blob delete a")
        listed = json.loads(await run("coord blob list -o json"))
        assert [one["name"] for one in listed["blobs"]] == ["b"]
        for line in "delete a", "get a", "put a missing", "get b no/folder":
            with pytest.raises((AssertionError, CommandError, NotFoundError)):
                await run(f"coord blob {line}")
