import pytest

from agentnode.replay.strict.application import Application

OWN = "tests.adapters.strict_runs.test_tool_state", "tests.support.tool_agents"


@pytest.fixture
def small_application(monkeypatch):
    """Hide the modules of other tests from the SDK, which searches the globals of all modules that
    are not libraries for each object that a tool stores."""
    everything = Application._namespaces

    def namespaces(application):
        of_handler, *others = everything(application)
        return iter([of_handler, *(one for one in others if one["__name__"].startswith(OWN))])

    monkeypatch.setattr(Application, "_namespaces", namespaces)
