"""The tests of the adapters. Frameworks are slow to import, so a folder here is collected only by
runs that include `slow` tests, and each of its modules starts with `needs_extra`."""

from __future__ import annotations

import os

import pytest

from tests.support.workspaces import disk, fleet  # noqa: F401

# No framework reports to its vendor, whatever the environment of the run says.
for variable in ("LANGSMITH_TRACING", "LANGCHAIN_TRACING"):
    os.environ[variable] = os.environ[f"{variable}_V2"] = "false"
os.environ["OPENAI_AGENTS_DISABLE_TRACING"] = "1"
os.environ["OTEL_INSTRUMENTATION_A2A_SDK_ENABLED"] = "false"


@pytest.fixture
def legacy_journal(monkeypatch: pytest.MonkeyPatch) -> None:
    """Treat every run as one that began under the former default rules, for which the adapters
    make other calls."""

    async def follows_strict_rules(*_: object) -> bool:
        return False

    monkeypatch.setattr("agentnode.runners.in_process.follows_strict_rules", follows_strict_rules)


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line(
        "markers", "anyio: on Pydantic AI's suite, which runs without that plugin"
    )
