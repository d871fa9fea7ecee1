"""A Debian system from debootstrap, on which coord can be installed without a network.

It replaces the image's base, and boots as a server. Its Python is from conda-forge, because
Debian's is too old. pip and apt find their packages in /srv, so the commands of the Containerfile
and the manual run unchanged. Downloads are cached in out/debian.
"""

from __future__ import annotations

import fcntl
import re
import tempfile
import tomllib
from collections.abc import Callable
from functools import partial
from hashlib import sha256
from pathlib import Path

from tests.support.containers import DEPLOY, ROOT, output_of, tool

CONTAINERFILE = (DEPLOY / "Containerfile").read_text()
BASE_IMAGE = re.findall(r"ARG BASE=(\S+)", CONTAINERFILE)[0]
_SUITE = "trixie"
_INSTALLED = "ca-certificates,netbase,tzdata,systemd,dbus"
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


def unpack(root: Path, source: Path = ROOT) -> None:
    """Write the system's files into a new directory, with the Python and the wheels that the image
    of `source` needs. That is the working tree, or the extracted files of a release."""
    containerfile = (source / "deploy/Containerfile").read_text()
    (version,) = re.findall(r"ARG BASE=\S+/python:([\d.]+)-", containerfile)
    wanted = _requirements(source, re.findall(r'"\.\[(.*)\]"', containerfile)[0].split(","))
    system = _cached("system", (_SUITE, _INSTALLED, _OFFERED, _GO_OFFLINE), _bootstrap)
    # The image installs the newest versions, so download them again when the constraints change.
    inputs = version, wanted, (source / "constraints.txt").read_text()
    name = "python" if source == ROOT else "release"
    python = _cached(name, inputs, partial(_install_python, version, wanted))
    root.mkdir()
    for archive in system, python:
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
                root, unfinished = Path(folder, "root"), archive.with_suffix(".partial")
                fill(root)
                output_of("tar", "--numeric-owner", "-cf", unfinished, "-C", root, ".")
                unfinished.rename(archive)
    return archive


def _bootstrap(root: Path) -> None:
    isolated = "unshare", "--mount", "--pid", "--kill-child", "--mount-proc"
    options = "--variant=minbase", f"--include={_INSTALLED}"
    output_of(*isolated, tool("debootstrap"), *options, _SUITE, root)
    output_of(*isolated, "chroot", root, "/bin/sh", "-ec", _GO_OFFLINE, "sh", *_OFFERED)


def _requirements(source: Path, extras: list[str]) -> list[str]:
    settings = tomllib.loads((source / "pyproject.toml").read_text())
    project = settings["project"]
    optional = [one for extra in extras for one in project["optional-dependencies"][extra]]
    return [*settings["build-system"]["requires"], *project["dependencies"], *optional]


def _install_python(version: str, requirements: list[str], root: Path) -> None:
    """Python gets a prefix of its own, where its libraries do not shadow those of Debian."""
    prefix, commands = root / "opt/python", root / "usr/local/bin"
    create = tool("micromamba"), "create", "--yes", "--always-copy", "--channel=conda-forge"
    location = f"--prefix={prefix}", "--relocate-prefix=/opt/python"
    output_of(*create, *location, f"python={version}", "pip")
    commands.mkdir(parents=True)
    for name in "python", "python3", f"python{version}":
        (commands / name).symlink_to(f"/opt/python/bin/{name}")
    pip = prefix / "bin/python", "-I", "-m", "pip"
    output_of(*pip, "wheel", "--wheel-dir", root / "srv/wheels", *requirements)
