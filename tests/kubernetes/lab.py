"""A real Kubernetes cluster of one machine in a sandbox, with images of the working tree."""

from __future__ import annotations

import json
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.support.containers import ROOT, output_of, tool
from tests.support.debian import BASE_IMAGE, unpack
from tests.support.old_build import NEW, RELEASES
from tests.support.sandbox import PATH, Terminal, sandbox

TOOLS = (ROOT / ".venv/kubernetes").resolve()
MACHINE, LOAD_BALANCER = "10.244.0.1", "192.0.2.80"
REGISTRY = "registry.example.com"
LAST_RELEASE = list(RELEASES)[-1]

# The kubelet and kube-proxy would change these for the whole machine.
_KERNEL_SETTINGS = (
    "vm/overcommit_memory",
    "vm/panic_on_oom",
    "kernel/panic*",
    "kernel/keys/root_max*",
    "net/ipv4/ip_forward",
    "net/netfilter/nf_conntrack_max",
)

# Two cores cannot satisfy the chart's requests, and limits are unchanged.
_HELM = """#!/bin/sh
[ "$1" != install ] || set -- "$@" --set resources.requests.cpu=250m \
  --set worker.resources.requests.cpu=50m --set web.resources.requests.cpu=50m
exec "$HELM" "$@"
"""

_BUILD = f"""
printf '[engine]\\nruntime="runc"\\ncgroup_manager="cgroupfs"\\nevents_logger="none"\\n' \
  >$CONTAINERS_CONF
printf '[network]\\nnetwork_config_dir="/run/networks"\\n' >>$CONTAINERS_CONF
printf '[storage]\\ndriver="overlay"\\ngraphroot="/var/lib/images"\\nrunroot="/run/images"\\n' \
  >$CONTAINERS_STORAGE_CONF
build() {{
  podman build --quiet --pull=never --layers --isolation chroot --format docker \
    --ulimit nofile=$(ulimit -Hn):$(ulimit -Hn) --ulimit nproc=4096:4096 \
    --tag {REGISTRY}/$1 "${{@:2}}"
  images+=({REGISTRY}/$1)
}}
extend() {{ printf 'FROM %s\\n%b\\n' "$2" "$3" >Layer; build $1 --file Layer "${{4:-empty}}"; }}
mkdir empty
load() {{ tar -cC $1 . | podman import --quiet -c 'ENV PATH={PATH}' - $2; }}
load base {BASE_IMAGE}
load release-base localhost/release-base
extend pause:1 {BASE_IMAGE} 'ENTRYPOINT ["sleep", "infinity"]'
build coord:{NEW.version} --file clone/deploy/Containerfile clone
build coord:{LAST_RELEASE} --build-arg BASE=localhost/release-base \
  --file release/deploy/Containerfile release
agent='WORKDIR /app\\nCOPY agent.py writer.py ./'
extend agent:1 {REGISTRY}/coord:{NEW.version} "$agent" clone/tests/kubernetes
extend agent:0 {REGISTRY}/coord:{LAST_RELEASE} "$agent" clone/tests/kubernetes
extend coord:planted {REGISTRY}/coord:{NEW.version} \
  'COPY coord /opt/coord/lib/python3.15/site-packages/coord' planted
podman save --quiet --multi-image-archive "${{images[@]}}" | ctr --namespace k8s.io images import -
"""


@contextmanager
def lab(plant: tuple[str, str, str]) -> Iterator[Terminal]:
    """Yield a terminal outside the cluster. In the image `coord:planted`, the file `plant[0]` has
    the text `plant[2]` in place of `plant[1]`."""
    for name in "containerd", "runc", "podman", "iptables", "conntrack":
        tool(name)
    if not TOOLS.exists():
        pytest.skip("Kubernetes is not installed: run scripts/test-kubernetes")
    settings = _kernel_settings()
    with sandbox() as host:
        folder = host.folder
        host.variables |= {
            "PATH": f"{folder}/bin:{TOOLS}/bin:{sys.prefix}/bin:{PATH}",
            "HELM": f"{TOOLS}/bin/helm",
            "KUBECONFIG": f"{folder}/kubeconfig",
            "CONTAINERS_CONF": f"{folder}/containers.conf",
            "CONTAINERS_STORAGE_CONF": f"{folder}/storage.conf",
            "PYTHONPATH": f"{folder}/clone",
            "PYTHONPYCACHEPREFIX": f"{folder}/bytecode",
        }
        _prepare_files(folder, *plant)
        host.prefix = [*host.prefix, "timeout", "900"]
        try:
            host.run(f"bash clone/tests/kubernetes/boot.sh '{TOOLS}'")
            host.run(_BUILD)
            host.until("kubectl wait node/machine --for condition=Ready --timeout 1s")
            host.until("kubectl get serviceaccount default")
            _create_volumes(host)
        except AssertionError:
            host.run("tail --lines 20 logs/* || true")
            raise
        yield host
    assert _kernel_settings() == settings


def apply(host: Terminal, *manifests: dict[str, object]) -> None:
    items = {"apiVersion": "v1", "kind": "List", "items": manifests}
    (host.folder / "manifests.json").write_text(json.dumps(items))
    host.run("kubectl apply --filename manifests.json >/dev/null")


def _kernel_settings() -> dict[Path, str]:
    paths = [path for one in _KERNEL_SETTINGS for path in Path("/proc/sys").glob(one)]
    return {path: path.read_text() for path in paths}


def _prepare_files(folder: Path, path: str, old: str, new: str) -> None:
    unpack(folder / "base")
    for name in "bin", "release", f"planted/{Path(path).parent}":
        (folder / name).mkdir(parents=True)
    (folder / "bin/helm").write_text(_HELM)
    (folder / "bin/helm").chmod(0o755)
    for name in "iptables", "iptables-save", "iptables-restore":  # these need no nftables
        for version in name, name.replace("ip", "ip6"):
            (folder / "bin" / version).symlink_to(tool("xtables-legacy-multi"))
    extract = f'git archive {RELEASES[LAST_RELEASE]} | tar -xC "$0"'
    output_of("bash", "-o", "pipefail", "-c", extract, folder / "release", cwd=ROOT)
    unpack(folder / "release-base", folder / "release")
    source = (ROOT / path).read_text()
    assert source.count(old) == 1
    (folder / "planted" / path).write_text(source.replace(old, new))


def _create_volumes(host: Terminal) -> None:
    """Local directories stand in for a provisioner. Each is used once, so a new claim is empty."""
    default = {"storageclass.kubernetes.io/is-default-class": "true"}
    storage_class = {
        "apiVersion": "storage.k8s.io/v1",
        "kind": "StorageClass",
        "metadata": {"name": "local", "annotations": default},
        "provisioner": "kubernetes.io/no-provisioner",
        "allowVolumeExpansion": True,
        # As for most clouds' disks. With immediate binding, the scheduler rejects a new pod first,
        # and tries again only after five minutes if it misses that the claim has been bound.
        "volumeBindingMode": "WaitForFirstConsumer",
    }
    anywhere = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "Exists"}]}
    volumes = []
    for number in range(40):
        (path := host.folder / f"volumes/{number}").mkdir(parents=True)
        spec = {
            "storageClassName": "local",
            "capacity": {"storage": "40Gi"},
            "accessModes": ["ReadWriteOnce"],
            "local": {"path": str(path)},
            "nodeAffinity": {"required": {"nodeSelectorTerms": [anywhere]}},
        }
        name = {"name": f"volume-{number}"}
        volumes.append(
            {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": name, "spec": spec}
        )
    apply(host, storage_class, *volumes)
