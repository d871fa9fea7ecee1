"""What reads of boards return."""

from __future__ import annotations

from typing import Any

from coord.common.records import dataclass


@dataclass(frozen=True, slots=True)
class BoardAuthor:
    """The writer of a board entry. `task_id` and `node` are empty unless it was a task, or a task
    of a workflow. `name` is that of its worker or client. `user` is empty in an unsecured
    cluster."""

    task_id: str = ""
    node: str = ""
    name: str = ""
    user: str = ""

    def __str__(self) -> str:
        task = f"{self.node} ({self.task_id})" if self.node else self.task_id
        who = f"{task} on {self.name}" if task and self.name else task or self.name or "a client"
        return f"{who} as {self.user}" if self.user else who


@dataclass(frozen=True, slots=True)
class BoardEntry:
    """A key of a board with its value. Every write gives the key a higher `version`. If the key has
    no value, `version` is 0, and `value` and `author` are None. `size` is that of the stored value
    in bytes."""

    key: str
    value: Any = None
    version: int = 0
    author: BoardAuthor | None = None
    written_unix_ms: int = 0
    size: int = 0


@dataclass(frozen=True, slots=True)
class BoardInfo:
    """A named board. `size` is what its entries count towards quotas, without the values of more
    than 1 MiB, which count as blobs."""

    name: str
    keys: int
    size: int
    written_unix_ms: int
