"""The sentinels leave the other processes of the worker's group alone."""

import subprocess
import sys

import pytest

SERVICE = """
import os, psutil, signal, subprocess
from agentnode.runners.sentinels import _Sentinels

signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGHUP])
with subprocess.Popen(["sleep", "60"]) as stopped:
    try:
        sentinels = _Sentinels()
        sentinels.start()
        stopped.send_signal(signal.SIGSTOP)
        os.waitpid(stopped.pid, os.WUNTRACED)
        sentinels.stop()
        print(psutil.Process(stopped.pid).status())
    finally:
        stopped.kill()
"""


@pytest.mark.slow
def test_their_exit_leaves_a_stopped_process_of_the_group_stopped():
    command = [sys.executable, "-c", SERVICE]
    assert subprocess.check_output(command, text=True, start_new_session=True) == "stopped\n"
