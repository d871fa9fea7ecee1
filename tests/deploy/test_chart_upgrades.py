"""Upgrades of the Helm chart that would lose the quorum, or that change the volumes."""

from __future__ import annotations

import json
import re
import shutil
from collections.abc import Iterator
from functools import cache
from pathlib import Path

import pytest

from tests.support.api_server import ApiServer, kube_apiserver, running
from tests.support.containers import ROOT, output_of, tool
from tests.support.etcd import etcd_server
from tests.support.kubernetes import CHART, NODES, Manifest, helm, only, render
from tests.support.pages import Page
from tests.support.waiting import eventually

PAGE = Page("operations/kubernetes.md")
REQUIRED = "image.repository=example.invalid/coord,tls.mode=none"
CHANGE = "config.log_level=debug"


def status(ready: bool) -> Manifest:
    condition = {"type": "Ready", "status": str(ready)}
    return {"status": {"phase": "Running", "conditions": [condition]}}


@cache
def installed(values: str) -> Manifest:
    return only(render("--set", values), "StatefulSet")


def refusal(folder: Path, pods: str, change: str, *, orphaned: bool = False) -> str:
    """Return the error of an upgrade, or "". A file stands in for the results of `lookup`. `pods`
    has a letter for each pod: ready, unready, terminating or missing."""
    values = f"{REQUIRED},replicas={len(pods)}"
    live = {} if orphaned else {"coord": installed(values)}
    for number, letter in enumerate(pods):
        metadata = {"deletionTimestamp": "now"} if letter == "t" else {}
        if letter != "m":
            live[f"coord-{number}"] = {"metadata": metadata, **status(letter != "u")}
    chart = shutil.copytree(CHART, folder / "chart")
    (chart / "live.json").write_text(json.dumps(live))
    for file in (chart / "templates").iterdir():
        stand_in = r'dig \2 dict (\1.Files.Get "live.json" | fromJson)'
        call = r'lookup \S+ "(?:Pod|StatefulSet)" (\S*)\.Release\.Namespace (\S+)'
        file.write_text(re.sub(call, stand_in, file.read_text()))
    try:
        helm("template", "coord", chart, "--is-upgrade", "--set", f"{values},{change}")
    except AssertionError as error:
        return str(error)
    return ""


@pytest.mark.slow
@pytest.mark.parametrize(
    ("pods", "change", "stopped"),
    [
        ("urr", CHANGE, "coord-1"),
        ("rmr", "image.tag=2", "coord-2"),
        ("trr", CHANGE, "coord-1"),
        ("urrur", CHANGE, "coord-4"),
        ("urr", "replicas=4", "coord-1"),
    ],
)
def test_an_upgrade_that_would_lose_the_quorum_is_refused(
    tmp_path: Path, pods: str, change: str, stopped: str
) -> None:
    assert f"would restart {stopped} and lose the quorum" in refusal(tmp_path, pods, change)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("pods", "change"),
    [
        ("rrr", CHANGE),
        ("r", CHANGE),
        ("rru", CHANGE),  # the unready pod is replaced first
        ("uuu", CHANGE),
        ("urrrr", CHANGE),
        ("rrr", "replicas=4"),
        ("urr", "web.enabled=true"),
        ("urr", "maintenance=true"),
        ("urr", f"{CHANGE},updateStrategy=OnDelete"),
        ("rrr", f"{CHANGE},updateStrategy=null"),  # the reused values of an earlier chart
        ("rrr", "storage.size=20480Mi"),
        ("rrr", "storage.size=21474836.48k"),
    ],
)
def test_other_upgrades_pass(tmp_path: Path, pods: str, change: str) -> None:
    assert refusal(tmp_path, pods, change) == ""


def test_the_quorum_is_checked_while_the_stateful_set_is_replaced(tmp_path: Path) -> None:
    assert "lose the quorum" in refusal(tmp_path, "urr", CHANGE, orphaned=True)


@pytest.mark.parametrize(
    ("change", "error"),
    [
        ("storage.size=20G", "cannot change storage.size from 20Gi to 20G"),
        ("storage.className=ssd", 'cannot change storage.className from "" to "ssd"'),
    ],
)
def test_a_change_of_the_volumes_is_explained(tmp_path: Path, change: str, error: str) -> None:
    assert error in refusal(tmp_path, "rrr", change)


class Cluster:
    """Real controllers without a kubelet: no container runs."""

    def __init__(self, server: ApiServer) -> None:
        self._environment = server.environment

    def run(self, script: str) -> str:
        return output_of("bash", "-ec", script, env=self._environment, cwd=ROOT)

    def pods(self) -> dict[str, str]:
        found = json.loads(self.run("kubectl get pods -o json"))["items"]
        return {one["metadata"]["name"]: one["metadata"]["uid"] for one in found}

    async def replaced_since(self, before: dict[str, str]) -> list[str]:
        """Wait for the controller to process the StatefulSet, and return the pods it replaced."""

        def is_observed() -> bool:
            found = json.loads(self.run("kubectl get statefulset coord -o json"))
            return found["status"].get("observedGeneration") == found["metadata"]["generation"]

        await eventually(lambda: is_observed() and len(self.pods()) == len(NODES))
        return [name for name, uid in self.pods().items() if uid != before.get(name)]


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    for name in ("etcd", "helm", "kubectl"):
        tool(name)
    with etcd_server(tmp_path) as storage, kube_apiserver(tmp_path, storage) as server:
        options = (
            f"--kubeconfig {server.kubeconfig} --controllers statefulset,garbagecollector "
            "--leader-elect=false --secure-port 0 --flex-volume-plugin-dir flex"
        )
        with running("kube-controller-manager", options, tmp_path):
            yield Cluster(server)


@pytest.mark.long
async def test_a_pod_of_an_earlier_chart_can_be_repaired(cluster: Cluster, tmp_path: Path) -> None:
    chart = shutil.copytree(CHART, tmp_path / "earlier")
    file = chart / "templates/statefulset.yaml"
    file.write_text(
        re.sub(r"(?m)^  (annotations|updateStrategy):\n(    .*\n)+", "", file.read_text())
    )
    cluster.run(f"helm install coord {chart} --set {REQUIRED}")
    await cluster.replaced_since({})
    before, repair = cluster.pods(), PAGE.block("updateStrategy=OnDelete")
    if cluster.run("helm version --short").startswith("v4"):  # it uses server-side apply
        with pytest.raises(AssertionError, match="earlier chart") as refused:
            cluster.run(repair)
        cluster.run(re.findall("`(kubectl .*)`", str(refused.value))[0])
    cluster.run(repair)
    assert await cluster.replaced_since(before) == ["coord-0"]
    assert "memory: 4Gi" in cluster.run("kubectl get pod coord-0 -o yaml")
