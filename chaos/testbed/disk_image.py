"""A node's disk as a loop-mounted ext4 image, whose power can be cut.

The image file holds what the file system has sent to its device. Unsynced writes are still in the
page cache above that device, so a copy of the file is the disk as a power cut would leave it.
"""

from __future__ import annotations

import os
import shutil
import subprocess
from pathlib import Path

from chaos.testbed.hardware import HardwareError

# A capability that a nemesis can need. The text appears in the error of a run that lacks it.
DISK_IMAGES = "disk images (`chaos run` as root on Linux, with loop devices and mkfs.ext4)"
_SIZE = "16G"  # the file is sparse
# Without these, ext4 commits every 5 s and flushes renamed files, which would hide missing syncs.
_MOUNT_OPTIONS = "loop,commit=300,noauto_da_alloc,noinit_itable"
_MAX_COPIES = 20


def _mkfs() -> str:
    """Also search the system's folders, which cron leaves out of PATH."""
    folders = os.pathsep.join([*os.get_exec_path(), "/usr/sbin", "/sbin"])
    return shutil.which("mkfs.ext4", path=folders) or "mkfs.ext4"


def can_mount_images() -> bool:
    has_tools = all(map(shutil.which, (_mkfs(), "mount", "flock")))
    return os.geteuid() == 0 and Path("/dev/loop-control").exists() and has_tools


class DiskImage:
    """An image in `folder`. Its methods block, and raise HardwareError on failure."""

    def __init__(self, folder: Path) -> None:
        self.mount_point = folder / "disk"
        self._file = folder / "disk.img"
        # If the harness is killed during a command, its cleanup has to wait for that command.
        self._lock = ["flock", str(folder)]
        # This also frees the loop device, as soon as no process has a file open on it.
        self.unmount_command = [*self._lock, "umount", "--lazy", str(self.mount_point)]

    def create(self) -> None:
        """Format and mount a new image."""
        self.mount_point.mkdir(parents=True)
        _run(*self._lock, _mkfs(), "-q", "-J", "size=16", self._file, _SIZE)
        self._mount()

    def cut_power(self) -> None:
        """Discard everything that has not reached the device. The node must be down."""
        copy = self._file.with_suffix(".cut")
        device = self.mount_point.stat().st_dev
        counters = Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat")
        # A copy that overlaps the kernel's writeback could be a state that the disk never had.
        for _ in range(_MAX_COPIES):
            before = counters.read_bytes()
            _run(*self._lock, "cp", "--sparse=always", self._file, copy)
            if counters.read_bytes() == before:
                break
        else:
            raise HardwareError(f"cannot cut the power: a process keeps using {self.mount_point}")
        self.unmount()
        copy.replace(self._file)
        self._mount()

    def sync(self) -> None:
        _run("sync", "--file-system", self.mount_point)

    def unmount(self) -> None:
        if self.mount_point.is_mount():
            _run(*self.unmount_command)

    def _mount(self) -> None:
        _run(*self._lock, "mount", "-t", "ext4", "-o", _MOUNT_OPTIONS, self._file, self.mount_point)


def _run(*command: str | Path) -> None:
    # A separate session keeps Ctrl-C from ending the command halfway.
    done = subprocess.run(command, capture_output=True, check=False, start_new_session=True)
    if done.returncode != 0:
        reason = " ".join(done.stderr.decode(errors="replace").split())
        raise HardwareError(
            f"a disk image failed ({reason}); fs-power-cut needs permission to mount loop devices, "
            "and free space in TMPDIR"
        )
