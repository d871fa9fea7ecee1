"""A queue that is deleted, and that a workflow makes anew in the same entry, counts from zero."""

from __future__ import annotations

from tests.support.core_scenario import CoreScenario


def test_totals_of_a_queue_made_anew_may_be_smaller() -> None:
    """The scenario checks each step."""
    scenario = CoreScenario()
    for line in (
        "open a now=0 ttl=80000000",
        "define name=w nodes=a;b/<a!;c/<a!",
        "start id=w1 name=w input=i",
        "claim a queue=q max=1 ttl=1000",
        "tick +2000",
        "delete-queue queue=q force=yes",
    ):
        scenario.run(line)
    queue = scenario.machine.state.queues["", "q"]
    assert (queue.submitted_total, queue.lost_leases_total) == (2, 0)
