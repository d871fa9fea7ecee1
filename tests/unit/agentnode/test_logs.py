"""The worker's log for people."""

import pytest
import structlog

from agentnode import Agent, Context, PermanentError
from agentnode.base import logs


@pytest.fixture
def console(monkeypatch, capsys):
    monkeypatch.setattr(logs, "_settings", [*logs.settings()])
    before = structlog.get_config()
    yield capsys
    structlog.configure(**before)


async def test_a_failure_shows_its_workflow_and_traceback_but_no_raw_text(console, cluster):
    logs.configure("console")
    agent = Agent()

    @agent.task()
    async def refund(ctx: Context, text: str) -> None:
        ctx.logger.info(text, word=text[:4])
        raise PermanentError(text)

    @agent.workflow()
    def order(text: str):
        return refund.node(text)

    cluster.work(agent)
    await order.start("\x1b[2J\r\nforged line", id="order-7")
    await cluster.advance(1)
    said = console.readouterr().err
    assert not {"\x1b", "\r"} & set(said)
    _, noted, failed, *below = said.splitlines()
    assert "workflow_id=order-7" in noted
    assert "workflow_id=order-7" in failed
    assert below[0] == "    | forged line"
    assert below[1].endswith("in refund")
    assert below[2] == "    |     raise PermanentError(text)"
