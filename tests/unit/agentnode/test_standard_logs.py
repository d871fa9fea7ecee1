"""A worker process shows what its application logs with Python's `logging`."""

import contextlib
import json
import logging
import sysconfig

import pytest

from agentnode import Agent
from agentnode.base import logs
from agentnode.runners.standard_logs import show_standard_logs

agent = Agent()


@agent.task()
async def work() -> None:
    logging.info("order %d", 7)
    logging.getLogger("shop").debug("details")


@pytest.fixture
def worker_log(monkeypatch, capsys):
    """Return a context manager that gives the root logger the state of a new worker process, and
    yields a list that gets the lines."""
    monkeypatch.setattr(logs, "_settings", ["json", "info"])

    @contextlib.contextmanager
    def collecting(*handlers):
        root, lines = logging.getLogger(), []
        before, level = root.handlers, root.level
        root.handlers = [*handlers]
        root.setLevel(logging.WARNING)
        try:
            show_standard_logs(agent.registry)
            yield lines
        finally:
            root.handlers = before
            root.setLevel(level)
        lines += map(json.loads, capsys.readouterr().err.splitlines())

    return collecting


async def test_a_handlers_record_names_its_task(cluster, worker_log):
    cluster.work(agent)
    with worker_log() as lines:
        handle = await work.submit()
        await handle.result()
    (line,) = lines
    assert (line["event"], line["level"], line["task_id"]) == ("order 7", "info", handle.task_id)


def test_a_library_shows_only_its_warnings(worker_log):
    path, log = f"{sysconfig.get_path('purelib')}/library/client.py", logging.getLogger("library")
    with worker_log() as lines:
        for level in logging.INFO, logging.WARNING:
            log.handle(log.makeRecord(log.name, level, path, 1, "a URL", (), None))
    assert [one["level"] for one in lines] == ["warning"]


def test_the_applications_own_setup_stays_as_it_is(worker_log, monkeypatch):
    with worker_log(own := logging.NullHandler()):
        assert (logging.root.handlers, logging.root.level) == ([own], logging.WARNING)
    monkeypatch.setattr(log := logging.getLogger("shop"), "handlers", [own])
    with worker_log() as lines:
        log.warning("handled elsewhere")
    assert lines == []
