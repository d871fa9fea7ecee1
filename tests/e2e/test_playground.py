"""The cluster of the demo and the examples ends with the process that started it."""

import asyncio
import os
import signal
import subprocess
import sys
from unittest.mock import patch

import pytest

from coord.localcluster.playground import playground
from tests.support.waiting import eventually

PROGRAM = """
import signal, time
from coord.localcluster.playground import playground

signal.signal(signal.SIGHUP, signal.SIG_DFL)  # the tests may run under nohup
with playground("unused", agents=0, nodes=1, say=lambda _: None):
    print("ready", flush=True)
    while True:
        time.sleep(0.1)
"""


@pytest.mark.slow
@pytest.mark.parametrize("name", ["SIGTERM", "SIGHUP"])
def test_a_signal_removes_the_cluster(tmp_path, name):
    command, environment = [sys.executable, "-c", PROGRAM], os.environ | {"TMPDIR": str(tmp_path)}
    with subprocess.Popen(command, env=environment, stdout=subprocess.PIPE) as process:
        ready, started = process.stdout.readline(), list(tmp_path.glob("coord-example-*"))
        process.send_signal(signal.Signals[name])
    assert (ready, len(started)) == (b"ready\n", 1)
    assert not started[0].exists()


@pytest.mark.long
def test_workers_keep_the_callers_python_path(tmp_path):
    app, libraries, imported = tmp_path / "app", tmp_path / "libraries", tmp_path / "imported"
    app.mkdir()
    libraries.mkdir()
    (app / "tasks.py").write_text("import library")
    (libraries / "library.py").write_text(f"open({str(imported)!r}, 'w').close()")
    with (
        patch.dict(os.environ, PYTHONPATH=str(libraries)),
        playground("tasks", agents=1, nodes=1, python_path=app),
    ):
        asyncio.run(eventually(imported.exists, timeout_s=30))
