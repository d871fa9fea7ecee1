"""The events that a queue publishes, as `@agent.subscribe` delivers them."""

from __future__ import annotations

from typing import Final
from urllib.parse import urlencode

import pydantic

from coord.client.mailboxes.types import TOPIC_PREFIX

_MAX_NAME_BYTES: Final = 256


class QueueEvent(pydantic.BaseModel):
    """Something in a queue that a person may have to act on; see docs/guides/notifications.md.

    `kind` is "approval.pending", "approval.decided", "run.dead", "run.parked", "budget.exhausted"
    or "erased". Later releases may add kinds. `id` is unique in the cluster.

    An event of a workflow has no `task_id`. `name` is that of the approval, of the signal that
    answers an adapter's approval, or of the budget, and `key` is the budget's tenant. `outcome` is
    "approved", "rejected", "answered", "expired" or "cancelled", and `by` is who has decided.
    Pass `request_id` to `decide`, so that the decision applies only to the announced request.
    """

    model_config = pydantic.ConfigDict(frozen=True, defer_build=True)

    id: str
    kind: str
    unix_ms: int = 0
    namespace: str = ""
    queue: str = ""
    task_id: str = ""
    task_type: str = ""
    workflow_id: str = ""
    name: str = ""
    request_id: int = 0
    outcome: str = ""
    by: str = ""
    key: str = ""

    def url(self, dashboard: str) -> str:
        """Return the page of the approval, run or budget, given the dashboard's URL. Opening it
        changes nothing."""
        page, query = self._page()
        if self.namespace:
            query["namespace"] = self.namespace
        return f"{dashboard.rstrip('/')}/{page}?{urlencode(query)}".removesuffix("?")

    def _page(self) -> tuple[str, dict[str, object]]:
        is_pending = self.kind == "approval.pending"
        if self.kind == "budget.exhausted":
            return "limit", {"name": self.name, **({"search": self.key} if self.key else {})}
        request = {"request": self.request_id} if self.request_id else {}
        if is_pending and request and self.task_id:
            return "review", {"task": self.task_id, **request}
        if self.task_id:
            return "task", {"id": self.task_id}
        if is_pending:
            return "approval", {"workflow": self.workflow_id, "node": self.name, **request}
        return ("workflow", {"id": self.workflow_id}) if self.workflow_id else ("", {})


def checked_topic(topic: str) -> str:
    """Return the `events_topic` of an agent. Raises TypeError or ValueError if it is invalid."""
    if not isinstance(topic, str):
        raise TypeError(f'events_topic must be a topic name such as "events", not {topic!r}')
    is_name = len(topic.encode()) <= _MAX_NAME_BYTES and topic.isprintable()
    if not is_name or topic.startswith(TOPIC_PREFIX):
        raise ValueError(
            f"{topic!r} cannot be an events_topic: use up to {_MAX_NAME_BYTES} bytes without"
            f" control characters, and do not start with {TOPIC_PREFIX!r}"
        )
    return topic
