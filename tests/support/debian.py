"""A Debian system from debootstrap, on which coord can be installed without a network.

It replaces the image's base, and boots as a server. pip and apt find their packages in /srv, so
the commands of the Containerfile and the manual run unchanged. Downloads are cached in out/debian.
"""

from __future__ import annotations

import fcntl
import re
import sys
import tempfile
import tomllib
from collections.abc import Callable
from hashlib import sha256
from pathlib import Path

from tests.support.containers import DEPLOY, ROOT, output_of, tool

CONTAINERFILE = (DEPLOY / "Containerfile").read_text()
BASE_IMAGE = re.findall(r"ARG BASE=(\S+)", CONTAINERFILE)[0]
_SUITE, _PYTHON = "trixie", "3.13"
_INSTALLED = "python3,python3-venv,python-is-python3,ca-certificates,netbase,tzdata,systemd,dbus"
_OFFERED = re.findall(r"--no-install-recommends ([^\\]+)", CONTAINERFILE)[0].split()
_OFFERED.append("curl")  # for the guide's upgrade under systemd
_CACHE = ROOT / "out/debian"

_GO_OFFLINE = r"""
apt-get clean
apt-get update
apt-get install --yes --no-install-recommends --download-only "$@"
mkdir /srv/debs && cd /srv/debs
for file in /var/cache/apt/archives/*.deb; do
  name=$(dpkg-deb --field "$file" Package).deb
  mv "$file" "$name"
  dpkg-deb --field "$name"
  printf 'Filename: ./%s\nSize: %s\n' "$name" "$(stat -c %s "$name")"
  printf 'SHA256: %.64s\n\n' "$(sha256sum "$name")"
done >Packages
echo 'deb [trusted=yes] file:/srv/debs ./' >/etc/apt/sources.list
printf '[global]\nno-index = true\nfind-links = /srv/wheels\n' >/etc/pip.conf
echo 'nameserver 127.0.0.1' >/etc/resolv.conf
rm -rf /var/lib/apt/lists/* /var/cache/apt/*.bin
"""


def unpack(root: Path) -> None:
    """Write the system's files into a new directory."""
    assert f"python:{_PYTHON}-" in BASE_IMAGE, "choose the Debian release with the image's Python"
    system = _cached("system", (_SUITE, _INSTALLED, _OFFERED, _GO_OFFLINE), _bootstrap)
    # The image installs the newest versions, so download them again when the constraints change.
    versions = _PYTHON, _requirements(), (ROOT / "constraints.txt").read_text()
    root.mkdir()
    for archive in system, _cached("wheels", versions, _download_wheels):
        output_of("tar", "--numeric-owner", "-xf", archive, "-C", root)


def _cached(name: str, inputs: object, fill: Callable[[Path], None]) -> Path:
    """Return an archive of the directory that `fill` creates."""
    _CACHE.mkdir(parents=True, exist_ok=True)
    archive = _CACHE / f"{name}-{sha256(repr(inputs).encode()).hexdigest()[:16]}.tar"
    with (_CACHE / f"{name}.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not archive.exists():
            for outdated in _CACHE.glob(f"{name}-*"):
                outdated.unlink()
            with tempfile.TemporaryDirectory() as folder:
                root, partial = Path(folder, "root"), archive.with_suffix(".partial")
                fill(root)
                output_of("tar", "--numeric-owner", "-cf", partial, "-C", root, ".")
                partial.rename(archive)
    return archive


def _bootstrap(root: Path) -> None:
    isolated = "unshare", "--mount", "--pid", "--kill-child", "--mount-proc"
    options = "--variant=minbase", f"--include={_INSTALLED}"
    output_of(*isolated, tool("debootstrap"), *options, _SUITE, root)
    output_of(*isolated, "chroot", root, "/bin/sh", "-ec", _GO_OFFLINE, "sh", *_OFFERED)


def _requirements() -> list[str]:
    settings = tomllib.loads((ROOT / "pyproject.toml").read_text())
    project, extras = settings["project"], re.findall(r'"\.\[(.*)\]"', CONTAINERFILE)[0].split(",")
    optional = [one for extra in extras for one in project["optional-dependencies"][extra]]
    return [*settings["build-system"]["requires"], *project["dependencies"], *optional]


def _download_wheels(root: Path) -> None:
    wheels, venv, wanted = root / "srv/wheels", root.with_name("venv"), _requirements()
    output_of(sys.executable, "-m", "venv", venv)
    without_wheel = [one for one in wanted if one.startswith("pysyncobj")]
    output_of(venv / "bin/pip", "wheel", "--use-pep517", "--wheel-dir", wheels, *without_wheel)
    options = f"--python-version={_PYTHON}", "--only-binary=:all:", f"--find-links={wheels}"
    output_of(venv / "bin/pip", "download", *options, "--dest", wheels, *wanted)
