"""A metric that is rendered in parts has the same text as one that is rendered as a whole."""

from __future__ import annotations

import pytest
from prometheus_client import Metric
from prometheus_client.samples import Sample

from coord.node.metrics.groups import Column
from coord.node.metrics.pacing import Pacer
from coord.node.metrics.text import render, text_of


@pytest.mark.parametrize("count", [0, 1, 130])
async def test_the_parts_add_up_to_the_whole(count: int) -> None:
    column = Column("coord_test_total", "A test\nof two lines.")
    whole = Metric("coord_test", column.help, "counter")
    whole.samples = [
        Sample(column.name, {"queue": f'q{number} "\\\n\u2028é', "ns": ""}, number * 1234.5)
        for number in range(count)
    ]
    parts = await render(column, iter(whole.samples), Pacer())
    assert b"".join(parts) == (text_of([whole]) if count else b"")
