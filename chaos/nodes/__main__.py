"""The entry point of `python -m chaos.nodes FOLDER`. The package docstring describes it."""

from __future__ import annotations

import sys
import threading
import time
from pathlib import Path

from chaos.nodes.clocks import BentClock, BentEventLoop
from chaos.nodes.control import MachineFaults, add_note, read_faults, write_seen
from chaos.nodes.disk import FaultyDisk
from chaos.nodes.history import faulty_history
from chaos.nodes.replay import prolonged_replay
from coord.node.config import load_config
from coord.node.node import Hardware
from coord.node.serve import run

LOOK_EVERY_S = 0.01


class SteeredMachine:
    """The disk and clocks of a node, controlled by the file in `folder`.

    A thread reads the file continuously, so that neither a busy event loop nor a bent clock can
    delay the beginning or end of a fault.
    """

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._number, self._faults = -1, MachineFaults()
        self._loop: BentEventLoop | None = None
        self.monotonic = BentClock(time.monotonic_ns, continuous=True)
        self.wall = BentClock(time.time_ns, continuous=False)
        self.disk = FaultyDisk(lambda: self._faults, lambda note: add_note(folder, note))
        self._look()
        threading.Thread(target=self._look_on, name="chaos-faults", daemon=True).start()

    def make_loop(self) -> BentEventLoop:
        self._loop = BentEventLoop(self.monotonic)
        return self._loop

    def is_replaying(self) -> bool:
        return self._faults.replaying

    def _look_on(self) -> None:
        while True:
            time.sleep(LOOK_EVERY_S)
            self._look()

    def _look(self) -> None:
        number, faults = read_faults(self._folder)
        if number == self._number:
            return
        self._number, self._faults = number, faults
        with self.disk.changed:
            self.disk.changed.notify_all()
        self.monotonic.bend(faults.monotonic_ahead_ms, faults.monotonic_permille)
        self.wall.bend(faults.wall_ahead_ms, faults.wall_permille)
        if self._loop is not None:
            self._loop.wake()
        write_seen(self._folder, number)


def main(folder: Path) -> int:
    """Serve until told to stop. Return an exit code of `coord serve`."""
    steered = SteeredMachine(folder)
    now_ns = steered.monotonic.now_ns
    machine = Hardware(steered.disk, now_ns, steered.wall.now_ns, lambda: now_ns() / 1e9)
    with faulty_history(steered.disk), prolonged_replay(steered.is_replaying):
        return run(load_config(config_file=folder / "node.toml"), machine, steered.make_loop)


if __name__ == "__main__":
    sys.exit(main(Path(sys.argv[1])))
