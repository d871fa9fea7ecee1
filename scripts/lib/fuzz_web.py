"""The fuzz targets for the HTTP API's JSON and the dashboard's forms."""

from __future__ import annotations

import contextlib
import json
from collections.abc import Iterator
from functools import partial
from types import SimpleNamespace
from typing import Any, Final
from urllib.parse import parse_qsl, urlencode

from google.protobuf.message_factory import GetMessageClass
from starlette.requests import Request

from coord.client import InvalidArgumentError
from coord.web.api.json_reader import read_message, split_documents
from coord.web.api.json_writer import write_message
from coord.web.api.methods import descriptors
from coord.web.dashboard.answer_form import answer_of, fields_of
from coord.web.dashboard.run_filter import run_filter
from coord.web.dashboard.settings_form import duration_in
from coord.web.dashboard.visit import BadInput, Visit
from coord.web.settings import WebSettings
from tests.support.codec_samples import all_samples

_REQUESTS: Final = {
    one.input_type.full_name.encode(): GetMessageClass(one.input_type)
    for one in descriptors().values()
}
_APP: Final = SimpleNamespace(state=SimpleNamespace(web=SimpleNamespace(settings=WebSettings([]))))
_ANSWERS: Final[tuple[tuple[Any, str], ...]] = (
    ({"type": "string", "maxLength": 9, "default": "a"}, 'é "b"\r\n'),
    ({"type": ["number", "null"], "minimum": 0, "title": "N"}, "-01.5e3"),
    ({"enum": ["a", 1], "description": "d"}, '"a"'),
    ({"anyOf": [{"$ref": "#/$defs/b"}, {"type": "null"}]}, "true"),
    ({"type": "array", "default": []}, '[{"a":1}]'),
)


def run_json(data: bytes) -> None:
    """Read a request body. The first line names the message type."""
    name, _, body = data.partition(b"\n")
    kind = _REQUESTS.get(name, _REQUESTS[b"coord.v1.SubmitRequest"])
    with contextlib.suppress(InvalidArgumentError):
        split_documents(body, 4)
    for ignore_unknown in (False, True):
        try:
            message = read_message(body, kind, ignore_unknown=ignore_unknown)
        except InvalidArgumentError as error:
            str(error).encode()
        else:
            json.loads(write_message(message))


def json_seeds() -> Iterator[bytes]:
    """Yield an empty request of every method, and the sample of every command."""
    samples = [message for _, message, _ in all_samples()]
    for message in [*(kind() for kind in _REQUESTS.values()), *samples]:
        if (name := message.DESCRIPTOR.full_name.encode()) in _REQUESTS:
            yield name + b"\n" + write_message(message).encode()


def run_form(data: bytes) -> None:
    """Read a form with each field parser. The first line is the schema of an approval's answer."""
    schema, _, body = data.partition(b"\n")
    controls = fields_of(schema.decode(errors="replace"))
    try:
        visit = _submit(body)
    except BadInput:
        return
    expected = parse_qsl(body.decode("latin-1"), keep_blank_values=True, encoding="latin-1")
    found = [text.encode() for pair in visit.fields.multi_items() for text in pair]
    assert found == [text.encode("latin-1") for pair in expected for text in pair]
    for read in (visit.number, visit.json, partial(duration_in, visit, label="Field")):
        with contextlib.suppress(BadInput):
            read("field0")
    with contextlib.suppress(BadInput):
        runs = run_filter(visit, 1)
        _ = runs.of_tasks if runs.kind == "tasks" else runs.of_workflows
    with contextlib.suppress(BadInput):
        json.loads(answer_of(controls, visit.text) or b"null")


def form_seeds() -> Iterator[bytes]:
    """Yield a form for each kind of control, and filters for runs."""
    for one, text in _ANSWERS:
        nested = {"properties": {"a": one}, "required": ["a"], "$defs": {"b": {"type": "boolean"}}}
        for schema in (one, nested):
            yield f"{json.dumps(schema)}\n{urlencode({'field0': text})}".encode()
    yield b"\nqueue=q&state=claimed&label=a%3D1,+b%3D2&since=15m&field0=1.5s"
    yield b'\nkind=workflows&state=failed&label=a="x",b=1&field0=42'


def _submit(body: bytes) -> Visit:
    async def receive() -> dict[str, Any]:
        return {"type": "http.request", "body": body}

    visit = Visit(Request({"type": "http", "app": _APP, "query_string": b""}, receive))
    for _ in visit.read_form(len(body)).__await__():  # it only yields, so it needs no event loop
        pass
    return visit
