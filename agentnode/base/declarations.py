"""What a handler declares to the cluster about its task type."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import field

from coord.client import Rate
from coord.common.records import dataclass
from coord.pb.task_type_pb2 import TaskType


@dataclass(frozen=True, slots=True)
class Declaration:
    """`problems` says, by option, why the cluster cannot compute it from a payload."""

    type: TaskType
    rate: Rate | None = None
    problems: Mapping[str, str] = field(default_factory=dict)
