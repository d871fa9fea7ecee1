"""Fields of type `bytes` hold any bytes, and text in them keeps its JSON form."""

import base64
from dataclasses import dataclass
from datetime import date
from typing import Annotated, Any

import pytest
from pydantic import (
    BaseModel,
    BeforeValidator,
    ConfigDict,
    PlainSerializer,
    SecretBytes,
    field_validator,
    model_validator,
)

from agentnode import Agent, Context, Retry
from coord.client.serializer.typed import ValueType
from coord.testing import LocalCluster

PDF = b"%PDF-1.7\n\xe2\xe3\xcf\xd3\x00"
ENCODED = b'{"$base64":"%b"}' % base64.b64encode(PDF)


class Upload(BaseModel):
    name: str
    data: bytes


@dataclass
class Page:
    data: bytes


class Folder(BaseModel):
    model_config = ConfigDict(strict=True)
    type: date | str
    files: dict[str, Upload | Page]
    key: SecretBytes | None = None
    folders: list[Folder] = []


class Checked(BaseModel):
    data: bytes

    def __init__(self, **fields):
        super().__init__(**fields)

    @model_validator(mode="before")
    @classmethod
    def _has_data(cls, fields):
        assert isinstance(fields["data"], bytes)
        return fields


class Sniffed(BaseModel):
    data: bytes

    @field_validator("data", mode="before")
    @classmethod
    def _is_pdf(cls, data):
        assert data.startswith(b"%PDF")
        return data


UPLOAD = Upload(name="a.pdf", data=PDF)
FOLDER = Folder(type=date(2030, 1, 2), files={"a": UPLOAD, "b": Page(b"text")}, key=PDF)


@pytest.mark.parametrize(
    ("annotation", "value"),
    [
        (Page, Page(PDF)),
        (Folder, Folder(type="root", files={}, folders=[FOLDER])),
        (Checked, Checked(data=PDF)),
        (Sniffed, Sniffed(data=PDF)),
        (tuple[bytes, str | bytes, bytes | None], (b"text", PDF, None)),
        (Page, Page(ENCODED)),
    ],
)
def test_bytes_arrive_equal(annotation, value):
    kind = ValueType(annotation)
    assert kind.read(kind.write(value)) == value


def test_the_stored_forms():
    kind = ValueType(Page)
    assert kind.write(Page(PDF)) == b'{"data":%b}' % ENCODED
    assert kind.write(Page("größe".encode())) == '{"data":"größe"}'.encode()
    assert kind.read(b'{"data":"/w=="}') == Page(b"/w==")


def test_an_encoding_of_the_annotation_comes_first():
    as_hex = Annotated[
        bytes,
        BeforeValidator(lambda one: bytes.fromhex(one) if isinstance(one, str) else one),
        PlainSerializer(bytes.hex),
    ]
    assert ValueType(list[as_hex]).write([b"\xff"]) == b'["ff"]'


def test_only_a_bytes_annotation_reads_base64():
    data = b"[%b,%b]" % (ENCODED, ENCODED)
    assert ValueType(tuple[bytes, Any]).read(data) == (PDF, {"$base64": ENCODED[12:-2].decode()})
    with pytest.raises(ValueError, match=r"field 'a' has no JSON form.*with a `bytes` field"):
        ValueType(dict[str, Any]).write({"a": PDF})


@pytest.mark.parametrize("data", [b'{"$base64":"?"}', b'{"$base64":1}'])
def test_invalid_base64_is_an_error_that_names_the_field(data):
    with pytest.raises(ValueError, match=r'at \["data"\]$'):
        ValueType(Page).read(b'{"data":%b}' % data)


@pytest.mark.parametrize("value", [UPLOAD, Page(PDF)])
async def test_a_pdf_on_every_path(value):
    agent, kind, runs = Agent(), type(value), []

    @agent.task()
    def echo(file: kind) -> kind:
        return file

    def copy(file: kind) -> kind:
        return file

    @agent.task(retry=Retry(1))
    async def work(ctx: Context, file: kind, raw: bytes) -> kind:
        await ctx.send("files", file)
        await ctx.board.named("files").set("file", file)
        seen = [
            file,
            await ctx.step(copy, file),
            await ctx.once(copy, file, key="copy"),
            await ctx.call(echo, file),
            await ctx.receive("files", returns=kind),
            await ctx.board.named("files").get("file", returns=kind),
            await ctx.wait("file", returns=kind),
            await ctx.approve("publish", file),
        ]
        runs.append((seen, raw))
        await ctx.sleep(60_000)
        return file

    async with LocalCluster() as cluster:
        cluster.work(agent)
        task = await work.submit(value, PDF)
        await task.signal("file", value)
        await cluster.advance(30)
        await task.decide("publish")
        assert await task.result() == value
    assert runs == [([value] * 8, PDF)] * 2
