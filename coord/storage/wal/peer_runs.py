"""The file with the known runs of a node's peers, and with its own last runs. It stands beside the
vote file and has a checksum.

No promise of this node depends on it, so a damaged file is replaced by a new one. A node without
the file knows as much as one that never met its peers."""

from __future__ import annotations

from collections.abc import Mapping

from coord.storage.wal.filesystem import FileSystem
from coord.storage.wal.io import replace_file
from coord.storage.wal.sealed import SealError, seal, unseal

_MAGIC = b"COORDPRS"
MAX_PEERS = 64
MAX_OWN_RUNS = 16
MAX_BYTES = 64 * 1024

PeerRun = tuple[int, str]
"""The number of a node's run, and the id that was drawn at random for it."""


class PeerRunsFile:
    """The file with the known runs.

    `damage` is the reason why the existing file could not be used, or "". `own` has the last runs
    with this directory, oldest first. It is set by `load`, or by the caller before `store`."""

    def __init__(self, fs: FileSystem, path: str) -> None:
        self._fs = fs
        self.path = path
        self.damage = ""
        self.own: tuple[PeerRun, ...] = ()

    def load(self) -> dict[str, PeerRun]:
        """Return the known runs by node id. The result is empty if there is no intact file."""
        try:
            if not self._fs.exists(self.path):
                return {}
            runs, self.own = _decode(self._fs.read_at(self.path, 0, MAX_BYTES))
        except OSError as error:
            self.damage = error.strerror or str(error)
        except (SealError, ValueError, TypeError, KeyError) as error:
            self.damage = str(error)
        else:
            return runs
        return {}

    def store(self, runs: Mapping[str, PeerRun]) -> None:
        """Replace the file durably. Raises DiskFullError or SyncFailedError, in which cases the old
        file stays, or ValueError for too many runs."""
        if len(runs) > MAX_PEERS:
            raise ValueError(
                f"cannot record the runs of {len(runs)} peers; the limit is {MAX_PEERS}"
            )
        rows = [[peer, number, drawn] for peer, (number, drawn) in sorted(runs.items())]
        own = [list(run) for run in self.own]
        replace_file(self._fs, self.path, seal(_MAGIC, {"runs": rows, "own": own}))


def _decode(data: bytes) -> tuple[dict[str, PeerRun], tuple[PeerRun, ...]]:
    values = unseal(_MAGIC, data)
    rows, own = values["runs"], values["own"]
    if len(rows) > MAX_PEERS or len(own) > MAX_OWN_RUNS:
        raise ValueError("it lists too many runs")
    runs = {str(peer): (int(number), str(drawn)) for peer, number, drawn in rows}
    return runs, tuple((int(number), str(drawn)) for number, drawn in own)
