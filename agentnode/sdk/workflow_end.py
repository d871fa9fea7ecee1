"""The argument of a workflow's `on_failure` and `on_exit` handlers."""

from __future__ import annotations

import base64
from typing import Annotated, Any, Generic, TypeVar

import pydantic

from coord.client import WorkflowState

T = TypeVar("T")


def _state(value: object) -> object:
    """Read a state from its name, as the cluster sends it, or from its number."""
    if isinstance(value, str):
        return WorkflowState.__members__.get(value.upper(), value)
    return WorkflowState(value) if isinstance(value, int) else value


class WorkflowEnd(pydantic.BaseModel, Generic[T]):
    """The outcome of a workflow, passed to its `on_failure` and `on_exit` handlers.

    `id` identifies the run, and `name` is the name of its definition. `error` gives the cause, and
    is empty if the workflow completed. `input` is the workflow's argument, or a dict of arguments
    by name if it has several. It is plain JSON data unless the annotation gives a type, as in
    `WorkflowEnd[Order]`. An input that is not JSON arrives as bytes.
    """

    model_config = pydantic.ConfigDict(frozen=True, defer_build=True)

    id: str
    name: str
    state: Annotated[WorkflowState, pydantic.BeforeValidator(_state)]
    error: str
    input: T
    input_base64: str = pydantic.Field(default="", repr=False)  # a non-JSON input in transit

    def model_post_init(self, context: Any, /) -> None:
        if self.input_base64:
            object.__setattr__(self, "input", base64.b64decode(self.input_base64))
