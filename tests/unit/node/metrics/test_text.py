"""Remembered series give the same text as prometheus_client."""

from __future__ import annotations

from prometheus_client import Metric
from prometheus_client.samples import Sample

from coord.node.metrics.groups import Column
from coord.node.metrics.pacing import Pacer
from coord.node.metrics.text import Renderer, text_of


async def test_scrapes_with_changing_series_and_values() -> None:
    column, renderer = Column("coord_test_total", "A test."), Renderer()
    names = [f'q{number} "\\\n\u2028é' for number in range(130)]
    for scrape, shown in enumerate([names, names, names[1:], names[::-1], names[:1]]):
        expected = Metric("coord_test", column.help, "counter")
        expected.samples = [
            Sample(column.name, {"queue": name, "ns": ""}, place * 10**scrape * 1234.5)
            for place, name in enumerate(shown)
        ]
        renderer.begin_scrape()
        parts = await renderer.render(column, iter(expected.samples), Pacer())
        assert b"".join(parts) == text_of([expected])
