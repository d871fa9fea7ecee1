"""The SDK's reference shows every public name as a user calls it."""

from __future__ import annotations

import pytest

import agentnode
import coord.testing
from scripts.lib import gen_sdk_docs


@pytest.fixture(scope="module")
def page() -> str:
    return gen_sdk_docs.page()


def test_every_public_name_appears(page):
    of_client = page.partition("## Names from the client")[2].partition("##")[0]
    for name in [*agentnode.__all__, *coord.testing.__all__]:
        assert page.count(f"\n### `{name}`\n") + of_client.count(f"`{name}`") == 1, name


@pytest.mark.parametrize(
    ("name", "shown"),
    [
        ("Agent.serve", "async with serve("),
        ("Handle.status", "await status() -> TaskState"),
        ("Handle.stream", "\nstream("),
        ("Context", "task_id: str"),
        ("Context.step", "await step("),
        ("Context.client", "The worker's client."),
        ("Context.attempt", "attempt: int"),
        ("Context.approve", "ApprovalRejectedError"),
        ("Context.approve", "**In a coroutine:** Cancelling the call withdraws the request."),
        ("TaskContext.cancelled", "threading.Event"),
        ("Retry", "max_attempts: int = 0"),
        ("Retry", "](../guides/"),
        ("Overloaded", "A subclass of `ServiceFault`."),
        ("LocalCluster.work", "lease_ttl_ms: Duration = 15_000"),
        ("gather", "*handles"),
    ],
)
def test_an_entry(page, name, shown):
    assert shown in page.partition(f"# `{name}`\n")[2].partition("\n##")[0]


def test_members_of_libraries_and_internal_ones_are_omitted(page):
    for name in ("WorkflowEnd.model_dump", "Event.count", "TaskFunction.as_child"):
        assert name not in page


def undocumented() -> None: ...


def test_a_missing_docstring_is_an_error():
    with pytest.raises(ValueError, match="undocumented is public"):
        list(gen_sdk_docs.entry("undocumented", undocumented))
