"""The SDK under libraries that patch asyncio and threads, each in a process of its own."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[3]
LIBRARIES = Path(sys.prefix) / "tracers/site-packages"
PLUGINS = [
    "tests.adapters.tracers.plugin",
    "pytest_asyncio.plugin",
    "pytest_timeout",
    "coord.pytest_plugin",
    "no:cacheprovider",
]
PROGRAMS = [
    "tests/adapters/tracers/programs.py",
    "tests/unit/agentnode/replay/strict/test_strict_order.py",
]

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(not LIBRARIES.exists(), reason="see install_tracers in .ci/run"),
]


def python(*arguments, **variables):
    env = {**os.environ, "PYTHONPATH": str(LIBRARIES), **variables}
    command = [sys.executable, *arguments]
    return subprocess.run(
        command, cwd=ROOT, env=env, capture_output=True, text=True, check=False, timeout=200
    )


@pytest.mark.parametrize("tracer", ["sentry", "sentry-late", "otel", "ddtrace"])
def test_a_tracer_changes_no_result(tracer, tmp_path):
    options = ["-q", "--tb=short", f"--basetemp={tmp_path}", *(f"-p{one}" for one in PLUGINS)]
    ran = python(
        "-m", "pytest", *options, *PROGRAMS, TRACER=tracer, PYTEST_DISABLE_PLUGIN_AUTOLOAD="1"
    )
    assert ran.returncode == 0, ran.stdout + ran.stderr


@pytest.mark.parametrize("options", ["", "thread=False"])
def test_the_blocking_client_refuses_gevent(options, tmp_path):
    ran = python(
        "-c",
        f"from gevent import monkey; monkey.patch_all({options})\n"
        f"from coord.client.sync import Client; Client(['unix:{tmp_path}/node'])",
    )
    assert ran.stderr.splitlines()[-1].startswith("RuntimeError: the client needs real threads")


def test_model_requests_of_aiohttp_are_checked(tmp_path):
    options = ["-q", "--tb=short", f"--basetemp={tmp_path}", *(f"-p{one}" for one in PLUGINS[1:])]
    program = "tests/adapters/tracers/aiohttp_requests.py"
    ran = python("-m", "pytest", *options, program, PYTEST_DISABLE_PLUGIN_AUTOLOAD="1")
    assert ran.returncode == 0, ran.stdout + ran.stderr
