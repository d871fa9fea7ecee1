"""The labels and the tenant of an agent. They come from its mailbox's name or from its state, and
never from a sender. Those of the state are stored with it, so the next instance gets both."""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import replace

from coord.core.base.request import labels_of
from coord.core.scheduling.needs import Needs
from coord.core.tasks.labels import FORK_LABEL, MAILBOX_LABEL
from coord.core.tasks.lifecycle.origins import Kind, Origin
from coord.core.tasks.mail import Restart, served_mailbox
from coord.core.tasks.records import Task
from coord.core.tasks.spec import TaskSpec


def _resolved(mailbox: str, labels: Mapping[str, str], tenant: str) -> tuple[dict[str, str], str]:
    """Replace the values that stand for a part of the mailbox's name."""
    key = mailbox.partition("/")[2]
    parts = {"$mailbox.key": key, "$mailbox.tenant": key.partition("/")[0]}
    found = {name: parts.get(value, value) for name, value in labels.items()}
    return {**found, MAILBOX_LABEL: mailbox}, parts.get(tenant, tenant)


def origin_of_restart(task: Task, restart: Restart) -> Origin:
    """Return what a task continues with. Only an agent's labels and tenant can change."""
    name = served_mailbox(task)
    if name is None or not restart.labels:
        return Origin(Kind.RESTART)
    labels, tenant = _resolved(name[1], dict(restart.labels), restart.fairness_key)
    labels |= {label: value for label, value in task.labels if label == FORK_LABEL}
    return Origin(Kind.RESTART, labels_of(labels), tenant)


def state_detail(restart: Restart) -> str:
    """Return what is stored alongside a state."""
    detail: dict[str, object] = {"form": restart.form}
    if restart.labels:
        detail |= {"labels": dict(restart.labels), "tenant": restart.fairness_key}
    return json.dumps(detail)


def with_identity(spec: TaskSpec, mailbox: str, detail: str) -> TaskSpec:
    """Return the spec of a new instance. `detail` is that of its saved state, or ""."""
    saved, needs = json.loads(detail or "{}"), spec.needs or Needs()
    labels = {**spec.labels, **saved.get("labels", {})}
    labels, tenant = _resolved(mailbox, labels, saved.get("tenant", needs.fairness_key))
    return replace(spec, labels=labels, needs=needs._replace(fairness_key=tenant))
