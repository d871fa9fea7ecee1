"""How the fields of messages appear in JSON.

The mapping is protobuf's own, with the field names of the proto files, except for *values*: the
bytes that users supply, such as payloads and results. A value that is JSON appears as that JSON.
Any other has a suffix on its name: `payload_text` for UTF-8, or else `payload_base64`."""

from __future__ import annotations

from typing import Any, Final

from google.protobuf.descriptor import FieldDescriptor

TEXT: Final = "_text"
BASE64: Final = "_base64"

_VALUE_NAMES: Final = frozenset(
    {"answer", "answer_schema", "args", "checkpoint", "input", "input_schema", "items"}
    | {"outcome", "payload", "result", "value", "workflow_input"}
)
CHUNK_DATA: Final = "coord.v1.OutputChunk.data"

RANGES: Final = {
    FieldDescriptor.CPPTYPE_INT32: (-(1 << 31), (1 << 31) - 1),
    FieldDescriptor.CPPTYPE_UINT32: (0, (1 << 32) - 1),
    FieldDescriptor.CPPTYPE_INT64: (-(1 << 63), (1 << 63) - 1),
    FieldDescriptor.CPPTYPE_UINT64: (0, (1 << 64) - 1),
}
"""The lowest and highest value of each integer type."""

WIDE: Final = (FieldDescriptor.CPPTYPE_INT64, FieldDescriptor.CPPTYPE_UINT64)
"""The integers that are written as strings, because JavaScript would round them."""

REAL: Final = (FieldDescriptor.CPPTYPE_DOUBLE, FieldDescriptor.CPPTYPE_FLOAT)


def is_value(field: Any) -> bool:
    """Return whether a field holds a user's value."""
    return (
        field.type == FieldDescriptor.TYPE_BYTES
        and field.full_name.startswith("coord.")
        and (field.name in _VALUE_NAMES or field.full_name == CHUNK_DATA)
    )


def is_map(field: Any) -> bool:
    """Return whether a field is a map."""
    return field.message_type is not None and bool(field.message_type.GetOptions().map_entry)
