"""Writes state under the rules of an old feature level, for data that no recording has."""

from functools import partial

import pytest

from coord.node.runtime.driver import Driver


def found_at(monkeypatch: pytest.MonkeyPatch, level: int) -> None:
    """Let a new cluster in this process serve at this level, until the test raises it."""
    monkeypatch.setattr("coord.node.rpc.server.Driver", partial(Driver, founding_level=level))
    monkeypatch.setattr("agentnode.worker.worker.LOWEST_LEVEL", level)
    for module in ("driver", "leader_view", "level_keeper"):
        monkeypatch.setattr(f"coord.node.runtime.{module}.LOWEST_LEVEL", level)
