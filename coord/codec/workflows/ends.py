"""The payload of the handlers `on_failure` and `on_exit`. It is written when a worker claims the
task, because the state machine neither stores error messages nor reads JSON."""

from __future__ import annotations

import base64
import json
from typing import NoReturn

from coord.codec.workflows.inputs import composed
from coord.core.state import State
from coord.core.workflows.queries import workflow_info
from coord.core.workflows.records import Workflow
from coord.workflow.arguments import joined


def end_payload(state: State, workflow: Workflow) -> bytes:
    """Return how a workflow has ended, as a JSON object."""
    info = workflow_info(state, workflow, bare=True)
    texts = {
        "id": info.id,
        "name": info.name,
        "state": info.state.name.lower(),
        "error": info.error,
    }
    data = composed(workflow.parts) if workflow.parts else workflow.input
    if data and not _is_json(data):
        texts["input_base64"], data = base64.b64encode(data).decode(), b""
    fields = [(name, json.dumps(text).encode()) for name, text in texts.items()]
    return joined([*fields, ("input", data)])


def _is_json(data: bytes) -> bool:
    try:
        json.loads(data.decode(), parse_constant=_refuse_constant)
    except (ValueError, RecursionError):
        return False
    return True


def _refuse_constant(name: str) -> NoReturn:
    raise ValueError(f"{name} is not JSON")
