"""The output of a tool on its way into the journal and out of it."""

from __future__ import annotations

import contextlib
import json
import typing
from typing import Any, Final

import pydantic_core
from agents import ToolOutputFileContent, ToolOutputImage, ToolOutputText
from pydantic import TypeAdapter

_STRUCTURED: Final = (ToolOutputFileContent, ToolOutputImage, ToolOutputText)


def record_of(tool: Any, output: Any) -> dict[str, Any]:
    """Return an output as JSON data. `output` is what the model is told. If that is not the value
    itself, `typed` is its JSON form, provided that the tool's return annotation restores it."""
    plain = _plain(output, has_schema=tool.output_json_schema is not None)
    if type(plain) is not type(output):
        with contextlib.suppress(Exception):  # the annotation is missing, or pydantic cannot use it
            adapter = _adapter(tool)
            typed = adapter.dump_json(output, by_alias=True, warnings="error").decode()
            restored = adapter.validate_json(typed)
            if restored == output and str(restored) == str(output):
                return {"output": plain, "typed": typed}
    return {"output": plain}


def output_in(tool: Any, record: dict[str, Any]) -> Any:
    """Return a recorded output. Its class comes from the tool's code, never from the record."""
    if "typed" in record:
        with contextlib.suppress(Exception):  # the annotation has changed since
            return _adapter(tool).validate_json(record["typed"])
    return record["output"]


def _adapter(tool: Any) -> TypeAdapter[Any]:
    return TypeAdapter(typing.get_type_hints(tool.__wrapped__, include_extras=True)["return"])


def _plain(output: Any, *, has_schema: bool) -> Any:
    """Return an output as JSON data from which the SDK makes the same message to the model."""
    parts = output if isinstance(output, list | tuple) else [output]
    if has_schema or (parts and all(isinstance(part, _STRUCTURED) for part in parts)):
        return pydantic_core.to_jsonable_python(output, by_alias=True)
    try:
        plain = json.loads(json.dumps(output, allow_nan=False))
    except TypeError, ValueError:
        return str(output)
    return plain if str(plain) == str(output) else str(output)
