"""Messages as JSON, and the OpenAPI document that describes them."""

from __future__ import annotations

import json

import jsonschema
import pytest
from google.protobuf import json_format
from google.protobuf.descriptor import FieldDescriptor

from coord.client import InvalidArgumentError
from coord.pb import output_pb2, scheduling_pb2, task_pb2, workflow_pb2
from coord.web.api import fields
from coord.web.api.json_reader import read_message, split_documents
from coord.web.api.json_writer import write_message
from coord.web.api.methods import api_methods
from coord.web.api.openapi import document


@pytest.mark.parametrize(
    ("member", "stored"),
    [
        ('"payload":{"b": 1.10, "a":[1e2]}', b'{"b": 1.10, "a":[1e2]}'),
        ('"payload":12345678901234567890.000000001', b"12345678901234567890.000000001"),
        ('"payload":"h\\u00e9 é"', '"h\\u00e9 é"'.encode()),
        ('"payload":null', b"null"),
        ('"payload_text":"hello"', b"hello"),
        ('"payload_text":"NaN"', b"NaN"),
        ('"payload_text":"1,\\"queue\\":\\"other\\""', b'1,"queue":"other"'),
        ('"payload_text":"\\ufeff1"', "\ufeff1".encode()),
        pytest.param(
            f'"payload_text":"{"[" * 300}{"]" * 300}"', b"[" * 300 + b"]" * 300, id="deep"
        ),
        ('"payload_base64":"/wA="', b"\xff\0"),
    ],
)
def test_a_value_keeps_its_exact_bytes(member: str, stored: bytes) -> None:
    spec = read_message(f"{{{member}}}".encode(), task_pb2.TaskSpec)
    assert spec.payload == stored
    assert f",{member}," in write_message(spec)


def test_an_empty_value_differs_from_a_missing_one_only_if_it_is_optional() -> None:
    assert "payload" not in json.loads(write_message(task_pb2.TaskSpec()))
    assert json.loads(write_message(workflow_pb2.NodeResult())) == {"index": 0}
    assert json.loads(write_message(workflow_pb2.NodeResult(result=b"")))["result_text"] == ""


def test_a_list_of_values_has_the_first_form_that_fits_all() -> None:
    part = workflow_pb2.WorkflowPart(items=[b"1", b"x"])
    assert json.loads(write_message(part))["items_text"] == ["1", "x"]


def test_the_form_of_an_output_chunk_sets_its_format() -> None:
    formats = [
        read_message(body, output_pb2.OutputChunk).format
        for body in (b'{"data_base64":""}', b'{"data_text":"a"}', b'{"data":1}')
    ]
    assert formats == [0, 1, 2]


def test_requests_may_use_numbers_camel_case_and_a_byte_order_mark() -> None:
    body = b'\xef\xbb\xbf { "taskIds" : [ "t" ] , "wait_ms" : 1e3 , "until_any" : null }\r\n'
    expected = task_pb2.WaitTasksRequest(task_ids=["t"], wait_ms=1_000)
    assert read_message(body, task_pb2.WaitTasksRequest) == expected


@pytest.mark.parametrize(
    ("body", "problem"),
    [
        (b"{", "not valid JSON"),
        (b"{} {}", "not valid JSON"),
        (b"\xff", "not UTF-8"),
        (b"[]", "the body must be an object"),
        (b'{"tasks":[{"payload":NaN}]}', "not valid JSON"),
        (b'{"tasks":[{"queue":"\\ud800"}]}', "not valid JSON"),
        pytest.param(b'{"tasks":[{"priority":' + b"9" * 5_000 + b"}]}", "JSON", id="digits"),
        pytest.param(b"[" * 100_000, "nested more than 200", id="deep"),
        (b'{"task":[]}', "unknown field 'task' in SubmitRequest; did you mean 'tasks'?"),
        (b'{"tasks":{}}', "'tasks' must be an array"),
        (b'{"tasks":[null]}', "'tasks[0]' must be an object"),
        (b'{"tasks":[{},{"queue":["a"]}]}', "'tasks[1].queue' must be a string"),
        (b'{"tasks":[{"delay_ms":-1}]}', "must be an integer from 0"),
        (b'{"tasks":[{"delay_ms":1.5}]}', "must be an integer"),
        (b'{"tasks":[{"delay_ms":1e18}]}', "must be an integer"),
        (b'{"tasks":[{"delay_ms":true}]}', "must be an integer"),
        (b'{"tasks":[{"on_exhausted":"x"}]}', "one of ON_EXHAUSTED_DEAD"),
        (b'{"tasks":[{"payload_base64":"a b!"}]}', "must be base64"),
        (b'{"tasks":[{"payload":1,"payload_text":""}]}', "cannot be combined with"),
        (b'{"tasks":[{"labels":{"a":"","a":""}}]}', "is given twice"),
        (b'{"gang":"true"}', "must be true or false"),
    ],
)
def test_bad_json_is_refused_with_its_place(body: bytes, problem: str) -> None:
    with pytest.raises(InvalidArgumentError) as refused:
        read_message(body, task_pb2.SubmitRequest)
    assert problem in refused.value.message


def test_the_work_for_one_request_is_bounded(monkeypatch) -> None:
    monkeypatch.setattr("coord.web.api.json_reader.MAX_FIELDS", 10)
    with pytest.raises(InvalidArgumentError, match="more than 10 fields"):
        read_message(json.dumps({"tasks": [{}] * 10}).encode(), task_pb2.SubmitRequest)
    with pytest.raises(InvalidArgumentError, match="more than 2 requests"):
        split_documents(b"{} {}{}", 2)
    with pytest.raises(InvalidArgumentError, match="nested"):
        split_documents(b"[" * 100_000, 2)


def fill(message, depth: int = 0):
    """Set every field to an extreme value."""
    for field in message.DESCRIPTOR.fields:
        held = getattr(message, field.name)
        if fields.is_map(field):
            inner = field.message_type.fields_by_name["value"]
            if inner.message_type is None:
                held["k\n"] = extreme(inner)
            else:
                fill(held["k"], depth + 1)
        elif field.message_type is not None:
            if depth < 2:
                fill(held.add() if field.is_repeated else held, depth + 1)
        elif field.is_repeated:
            held.append(extreme(field))
        else:
            setattr(message, field.name, extreme(field))
    return message


def extreme(field):
    if field.enum_type is not None:
        return field.enum_type.values[-1].number
    if field.cpp_type in fields.RANGES:
        return max(fields.RANGES[field.cpp_type], key=abs)
    others = {FieldDescriptor.TYPE_STRING: '"é\x1b', FieldDescriptor.TYPE_BYTES: b"\xff"}
    return 0.5 if field.cpp_type in fields.REAL else others.get(field.type, True)


@pytest.mark.slow
@pytest.mark.filterwarnings("ignore:invalid character:FutureWarning:google.protobuf.json_format")
def test_every_message_round_trips_as_protobuf_and_the_document_say() -> None:
    described = document()
    for method in api_methods().values():
        operation = described["paths"][method.path]["post"]
        for kind, part in (
            (method.call.request, operation["requestBody"]),
            (method.call.response, operation["responses"]["200"]),
        ):
            message = fill(kind())
            text = write_message(message)
            assert read_message(text.encode(), kind) == message
            assert json_format.Parse(text.replace('_base64"', '"'), kind()) == message
            schema = {**part["content"]["application/json"]["schema"], **described}
            jsonschema.Draft202012Validator(schema).validate(json.loads(text))


def test_the_document_has_the_comments_of_the_proto_files() -> None:
    described = document("/coord")
    assert described["servers"] == [{"url": "/coord"}]
    submit = described["paths"]["/coord.v1.Tasks/Submit"]["post"]
    assert submit["description"].startswith("Submits a batch of tasks")
    token = described["components"]["schemas"]["ClaimedTask"]["properties"]["fencing_token"]
    assert token["type"] == "string"
    assert "heartbeat" in token["description"]


@pytest.mark.parametrize(
    ("kind", "hard", "checked"),
    [
        ({}, False, True),
        ({"hard": None}, False, True),
        ({"hard": True}, True, False),
        ({"hard": False}, False, False),
        ({"checked": False}, False, False),
        ({"hard": False, "checked": True}, False, True),
    ],
)
def test_a_budget_is_checked_unless_it_names_its_kind(kind, hard, checked):
    body = json.dumps({"name": "tokens", "budget": {"amount": 5, **kind}}).encode()
    budget = read_message(body, scheduling_pb2.SetLimitRequest).budget
    assert budget == scheduling_pb2.Budget(amount=5, hard=hard, checked=checked)
    assert not read_message(b'{"slots": 1}', scheduling_pb2.SetLimitRequest).HasField("budget")
