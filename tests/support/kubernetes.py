"""A stand-in for Kubernetes that runs the chart's pods as local processes. Helm is the real one."""

from __future__ import annotations

import asyncio
import os
import shutil
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from ruamel.yaml import YAML

from tests.support.containers import DEPLOY, ROOT, Container, output_of, stop_all, tool
from tests.support.ports import free_port, free_ports

CHART = DEPLOY / "helm/coord"
NODES = ("coord-0", "coord-1", "coord-2")
DOMAIN = "coord.default.svc.cluster.local"
PORTS = (7400, 7500, 7600)
Manifest = dict[str, Any]


def helm(*arguments: str | Path) -> str:
    """Run Helm, without access to any Kubernetes cluster."""
    return output_of(tool("helm"), *arguments, env={**os.environ, "KUBECONFIG": os.devnull})


def render(*options: str) -> list[Manifest]:
    text = helm("template", "coord", CHART, "--namespace", "default", *options)
    return [one for one in YAML(typ="safe").load_all(text) if one]


def only(manifests: Sequence[Manifest], kind: str) -> Manifest:
    (found,) = [one for one in manifests if one["kind"] == kind]
    return found


class Kubernetes:
    """`helm` and `kubectl` support the commands of docs/operations/kubernetes.md."""

    def __init__(self, folder: Path, *options: str) -> None:
        self.folder = folder
        self.secrets: dict[str, dict[str, bytes]] = {}
        self.pods: dict[str, Container] = {}
        self.manifests: list[Manifest] = []
        self.ports = {node: dict(zip(PORTS, free_ports(3), strict=True)) for node in NODES}
        self.ports |= {"worker": {7800: free_port()}, "web": {7700: free_port()}}
        self._options = list(options)

    async def helm(self, verb: str, release: str, chart: str, *options: str) -> None:
        assert (release, ROOT / chart) == ("coord", CHART)
        assert ("--reuse-values" in options) == (verb == "upgrade")
        self._options += [one for one in options if one not in ("--wait", "--reuse-values")]
        self.manifests = await asyncio.to_thread(render, *self._options)
        self._create_missing_pods()
        if "--wait" in options:
            await self._until_ready()

    async def kubectl(self, *words: str) -> None:
        match words:
            case ["create", "secret", "generic", name, source]:
                self.secrets[name] = _secret_from(source)
            case ["delete", "pod", *names]:
                await stop_all([self.pods.pop(name) for name in names])
                self._create_missing_pods()
            case ["rollout", "status", "statefulset/coord"]:
                await self._until_ready()
            case ["exec", name, "--", *command]:
                print(await self.pods[name].run(command))
            case _:
                assert words[0] == "port-forward", words  # the ports are local already

    def _create_missing_pods(self) -> None:
        for one in self.manifests:
            component = one["metadata"]["name"].removeprefix("coord-")
            names = {"StatefulSet": NODES, "Deployment": (component,)}.get(one["kind"], ())
            for name in names:
                if name not in self.pods:
                    self.pods[name] = self._start(name, one["spec"]["template"]["spec"])

    async def _until_ready(self) -> None:
        spec, *_ = only(self.manifests, "StatefulSet")["spec"]["template"]["spec"]["containers"]
        numbers = {one["name"]: one["containerPort"] for one in spec["ports"]}
        for request in [spec[one]["httpGet"] for one in spec if one.endswith("Probe")]:
            for node in NODES:
                port = self.ports[node][numbers[request["port"]]]
                await self.pods[node].until_probe(port, request["path"])

    def _start(self, name: str, pod: Manifest) -> Container:
        """Sidecars do not run, unless a test starts them."""
        for spec in pod.get("initContainers", ()):
            self.container(name, pod, spec).run_blocking(spec.get("command") or spec["args"])
        spec = pod["containers"][0]
        container = self.container(name, pod, spec)
        container.start(spec["args"])
        return container

    def container(self, name: str, pod: Manifest, spec: Manifest) -> Container:
        """Return a container of a pod, with the current content in its volumes."""
        volumes = {one["name"]: one for one in pod["volumes"]}
        local: dict[str, str | Path] = {}
        for node, ports in self.ports.items():
            for inside, outside in ports.items():
                local[f"{node}.{DOMAIN}:{inside}"] = f"127.0.0.1:{outside}"
                if node == name:
                    local[f"0.0.0.0:{inside}"] = f"127.0.0.1:{outside}"
        mounts = []
        for mount in spec["volumeMounts"]:
            volume = volumes.get(mount["name"], {})  # none: from the claim template
            shared = volume.get("persistentVolumeClaim", {}).get("claimName")
            path = local[mount["mountPath"]] = self.folder / (shared or f"{name}-{mount['name']}")
            mounts.append((path, volume))
        local.pop("/tmp", None)  # the other directories may be in there
        variables: dict[str, str] = {}
        for one in spec.get("env", ()):
            value = one["value"] if "value" in one else _field(one, name)
            for earlier, its_value in variables.items():
                value = value.replace(f"$({earlier})", its_value)
            variables[one["name"]] = value
        container = Container(self.folder / f"{name}.log", local, variables, str(self.folder))
        for path, volume in mounts:
            self._mount(path, volume, container)
        return container

    def _mount(self, path: Path, volume: Manifest, container: Container) -> None:
        files, mode = {}, 0o644
        if "configMap" in volume:
            data = only(self.manifests, "ConfigMap")["data"]
            files = {name: container.local(text).encode() for name, text in data.items()}
        elif secret := volume.get("secret"):
            files, mode = self.secrets[secret["secretName"]], secret["defaultMode"]
        elif projected := volume.get("projected"):
            mode = projected["defaultMode"]
            for secret in (source["secret"] for source in projected["sources"]):
                data = self.secrets[secret["name"]]
                files |= {item["path"]: data[item["key"]] for item in secret["items"]}
        if files:
            shutil.rmtree(path, ignore_errors=True)
        path.mkdir(exist_ok=True)
        # The kubelet links each top-level name into a directory that it can replace atomically.
        for name, content in files.items():
            file = path / "..data" / name
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_bytes(content)
            file.chmod(mode)
        for top in {name.partition("/")[0] for name in files}:
            (path / top).symlink_to(f"..data/{top}")


def _field(variable: Manifest, pod_name: str) -> str:
    assert variable["valueFrom"] == {"fieldRef": {"fieldPath": "metadata.name"}}
    return pod_name


def _secret_from(source: str) -> dict[str, bytes]:
    if source.startswith("--from-literal="):
        _, key, value = source.split("=", 2)
        return {key: value.encode()}
    key, _, path = source.removeprefix("--from-file=").rpartition("=")
    if key:
        return {key: Path(path).read_bytes()}
    return {one.name: one.read_bytes() for one in Path(path).iterdir()}
