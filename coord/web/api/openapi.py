"""The OpenAPI document, made from the proto descriptors and their comments."""

from __future__ import annotations

from importlib import metadata
from typing import Any, Final

from google.protobuf.descriptor import FieldDescriptor

from coord.pb.comments import COMMENTS
from coord.web.api import fields, idempotency
from coord.web.api.calls import MAX_WAIT_MS
from coord.web.api.methods import ApiMethod, api_methods
from coord.web.api.operations import SCALE_FIGURES
from coord.web.api.streams import END, POSITION
from coord.web.callers import NAMESPACE_HEADER

Schema = dict[str, Any]

_STRING: Final[Schema] = {"type": "string"}
_BASE64: Final[Schema] = {"type": "string", "contentEncoding": "base64"}
_INTRODUCTION: Final = (
    "Every unary gRPC method of coord, as a POST with a JSON body. 64-bit integers are strings in "
    "responses; requests may also use numbers. Payloads, results and other values appear as JSON. "
    "A value that is not JSON appears as NAME_text if it is UTF-8, and otherwise as NAME_base64."
)
_ERROR: Final[Schema] = {
    "reason": {**_STRING, "description": "A stable code, the same as over gRPC."},
    "message": _STRING,
    "definite": {"type": "boolean", "description": "The request did not take effect."},
    "retryable": {"type": "boolean", "description": "The same request may succeed later."},
    "metadata": {"type": "object", "additionalProperties": _STRING},
}
_FAILURES: Final = {status: {"$ref": "#/components/responses/Error"} for status in ("4XX", "5XX")}
_NAMESPACE: Final = {"$ref": "#/components/parameters/Namespace"}


def document(root_path: str = "") -> Schema:
    """Return the OpenAPI 3.1 document of the HTTP API."""
    schemas = {"Error": _object({"error": _object(_ERROR)})}
    methods = api_methods().values()
    paths = {method.path: {"post": _operation(method, schemas)} for method in methods}
    services = {one.descriptor.containing_service for one in methods}
    namespace = {"name": NAMESPACE_HEADER, "in": "header", "schema": _STRING}
    return {
        "openapi": "3.1.0",
        "info": {"title": "coord", "version": _version(), "description": _INTRODUCTION},
        "servers": [{"url": root_path or "/"}],
        "security": [{}, {"token": []}],
        "tags": sorted(
            (_described({"name": one.name}, one) for one in services), key=lambda tag: tag["name"]
        ),
        "paths": paths | _other_paths(),
        "components": {
            "schemas": dict(sorted(schemas.items())),
            "responses": {"Error": _json("The request failed.", _reference("Error"))},
            "parameters": {"Namespace": namespace},
            "securitySchemes": {"token": {"type": "http", "scheme": "bearer"}},
        },
    }


def _operation(method: ApiMethod, schemas: dict[str, Schema]) -> Schema:
    descriptor, parameters = method.descriptor, list[Schema]([_NAMESPACE])
    service = descriptor.containing_service.name
    if method.path in idempotency.FIELDS:
        key = {**_STRING, "minLength": 1, "maxLength": idempotency.MAX_CHARS}
        about = f"Makes the request safe to repeat. Fills `{idempotency.FIELDS[method.path]}`."
        parameters.append(
            {"name": idempotency.HEADER, "in": "header", "description": about, "schema": key}
        )
    response = _message(descriptor.output_type, schemas)
    request = _message(descriptor.input_type, schemas)
    operation = {
        "operationId": f"{service}_{descriptor.name}",
        "tags": [service],
        "parameters": parameters,
        "requestBody": {"content": {"application/json": {"schema": request}}},
        "responses": {"200": _json("The request succeeded.", response), **_FAILURES},
    }
    return _described(operation, descriptor)


def _message(descriptor: Any, schemas: dict[str, Schema]) -> Schema:
    """Return a reference to the schema of a message, and add that with all that it refers to."""
    name = _name_of(descriptor)
    if name not in schemas:
        properties: Schema = {}
        schemas[name] = _described({"type": "object", "properties": properties}, descriptor)
        for field in descriptor.fields:
            forms = {"": {}, fields.TEXT: _STRING, fields.BASE64: _BASE64}
            if not fields.is_value(field):
                forms = {"": _single(field, schemas)}
            for suffix, schema in forms.items():
                is_list = field.is_repeated and not fields.is_map(field)
                whole = {"type": "array", "items": schema} if is_list else schema
                properties[field.name + suffix] = _about_field(whole, field, suffix)
    return _reference(name)


def _about_field(schema: Schema, field: Any, suffix: str) -> Schema:
    about = COMMENTS.get(field.full_name, "")
    if suffix:
        form = "UTF-8 text" if suffix == fields.TEXT else "binary"
        about = f"Replaces `{field.name}` if that is {form} rather than JSON."
    elif fields.is_value(field):
        about = f"Any JSON. {about}"
    elif field.name == "wait_ms":
        about = f"{about} At most {MAX_WAIT_MS}."
    elif field.name == "accept_pointers":
        about = "Ignored: responses over HTTP contain the values themselves."
    return {**schema, "description": about.strip()} if about else schema


def _single(field: Any, schemas: dict[str, Schema]) -> Schema:
    if fields.is_map(field):
        values = _single(field.message_type.fields_by_name["value"], schemas)
        return {"type": "object", "additionalProperties": values}
    if field.message_type is not None:
        return _message(field.message_type, schemas)
    if field.enum_type is not None:
        name, names = _name_of(field.enum_type), list(field.enum_type.values_by_name)
        schemas[name] = _described({**_STRING, "enum": names}, field.enum_type)
        return _reference(name)
    if field.cpp_type in fields.RANGES:
        lowest, highest = fields.RANGES[field.cpp_type]
        if field.cpp_type not in fields.WIDE:
            return {"type": "integer", "minimum": lowest, "maximum": highest}
        form, sign = ("int64", "-?") if lowest else ("uint64", "")
        return {**_STRING, "format": form, "pattern": f"^{sign}[0-9]{{1,20}}$"}
    if field.cpp_type in fields.REAL:
        return {"type": "number", "format": "double"}
    if field.type == FieldDescriptor.TYPE_BOOL:
        return {"type": "boolean"}
    return _BASE64 if field.type == FieldDescriptor.TYPE_BYTES else _STRING


def _other_paths() -> dict[str, Schema]:
    figures = {"queue": _STRING, **{name: {"type": "integer"} for name in SCALE_FIGURES}}
    status = {"200": _json("All is well.", _object({"status": _STRING}))}
    return {
        "/events/tasks/{id}": _events(
            "StreamTaskOutput", "Streams a task's output as the events chunk, reset, gap and end."
        ),
        "/events/workflows/{id}": _events(
            "StreamWorkflowProgress", "Streams a workflow as the events history, progress and end."
        ),
        "/scale/{queue}": _get(
            "Scale",
            "Returns the figures for scaling a queue's workers. They are 0 for an unknown queue.",
            [_in_path("queue"), _NAMESPACE],
            {"200": _json("The queue's figures.", _object(figures))},
        ),
        "/healthz": _get("Health", "Succeeds while the process serves requests.", [], status),
        "/readyz": _get("Readiness", "Succeeds if a node of the cluster answers.", [], status),
    }


def _events(name: str, description: str) -> Schema:
    position = {**_STRING, "pattern": f"^({POSITION.pattern}|{END})$"}
    about = {"description": "Resume after the event with this ID.", "schema": position}
    parameters = [
        _in_path("id"),
        _NAMESPACE,
        {"name": "Last-Event-ID", "in": "header", **about},
        {"name": "after", "in": "query", **about},
    ]
    stream = {"description": "Server-sent events.", "content": {"text/event-stream": {}}}
    ended = {"description": "The reader has already received the last event."}
    return _get(name, description, parameters, {"200": stream, "204": ended})


def _get(name: str, description: str, parameters: list[Any], responses: Schema) -> Schema:
    operation = {"operationId": name, "description": description, "parameters": parameters}
    return {"get": {**operation, "responses": {**responses, **_FAILURES}}}


def _in_path(name: str) -> Schema:
    return {"name": name, "in": "path", "required": True, "schema": {**_STRING, "minLength": 1}}


def _json(description: str, schema: Schema) -> Schema:
    return {"description": description, "content": {"application/json": {"schema": schema}}}


def _object(properties: Schema) -> Schema:
    return {"type": "object", "properties": properties, "required": list(properties)}


def _reference(name: str) -> Schema:
    return {"$ref": f"#/components/schemas/{name}"}


def _name_of(descriptor: Any) -> str:
    return str(descriptor.full_name).removeprefix("coord.v1.")


def _described(schema: Schema, descriptor: Any) -> Schema:
    about = COMMENTS.get(descriptor.full_name)
    return {**schema, "description": about} if about else schema


def _version() -> str:
    try:
        return metadata.version("coord-store")
    except metadata.PackageNotFoundError:
        return "unknown"
