"""The sentinels leave the other processes of the worker's group alone."""

import subprocess
import sys

import pytest

SERVICE = """
import os, signal, subprocess
from agentnode.runners.sentinels import _Sentinels

signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGHUP])
with subprocess.Popen(["sleep", "60"]) as stopped:
    try:
        sentinels = _Sentinels()
        sentinels.start()
        stopped.send_signal(signal.SIGSTOP)
        os.waitpid(stopped.pid, os.WUNTRACED)
        sentinels.stop()
    finally:
        stopped.kill()
print(list(signal.sigpending()))
"""


@pytest.mark.slow
def test_their_exit_sends_no_hangup_to_a_group_with_a_stopped_process():
    command = [sys.executable, "-c", SERVICE]
    assert subprocess.check_output(command, text=True, start_new_session=True) == "[]\n"
