"""The Helm chart: what it renders, and what an API server says to that.

tests/kubernetes runs its pods."""

from __future__ import annotations

import json
import re
import shutil
import tomllib
from collections.abc import Iterator
from pathlib import Path

import pytest
from ruamel.yaml import YAML

from coord.node.config import load_config
from scripts.lib import gen_chart_schema
from tests.support.api_server import ApiServer, kube_apiserver
from tests.support.containers import ROOT, Container, output_of, stop_all, tool
from tests.support.etcd import etcd_server
from tests.support.kubernetes import CHART, NODES, Manifest, helm, only, render
from tests.support.old_build import LAST_COMMIT, RELEASES, why_missing
from tests.support.pages import Page
from tests.support.waiting import eventually

PAGE = Page("operations/kubernetes.md")
REQUIRED = ("--set", "image.repository=coord", "--set-string", f"adminTokenHash={'a' * 64}")
WORKER = ("--set", "worker.enabled=true,worker.image=agent:1,worker.credentialsSecret=agent")
SHARED_BACKUPS = ("--set", "backup.destination=/var/backups/coord,backup.claimName=backups")


def values_from(block: str, folder: Path) -> tuple[str, str]:
    path = folder / f"{block.rstrip(':')}.yaml"
    path.write_text(PAGE.block(f"{block}\n"))
    return "--values", str(path)


def test_the_chart_is_valid_and_has_the_version_of_the_package() -> None:
    helm("lint", "--strict", CHART, *REQUIRED, *WORKER)
    version = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["version"]
    assert f'appVersion: "{version}"' in (CHART / "Chart.yaml").read_text()


@pytest.mark.slow
@pytest.mark.parametrize("slots", ["10000", '"auto"'])
def test_slots_are_a_number_or_automatic(slots: str) -> None:
    found = render(*REQUIRED, *WORKER, "--set-json", f"worker.slots={slots}")
    assert f'"--slots={json.loads(slots)}"' in json.dumps(only(found, "Deployment"))


@pytest.mark.slow
def test_only_workers_get_the_release_key_and_the_chart_creates_none() -> None:
    found = render(*REQUIRED, *WORKER, "--set", "worker.releaseKeySecret=signing")
    (worker,) = only(found, "Deployment")["spec"]["template"]["spec"]["containers"]
    source = {"secretKeyRef": {"name": "signing", "key": "release.key"}}
    assert {"name": "COORD_RELEASE_KEY", "valueFrom": source} in worker["env"]
    assert json.dumps(found).count("signing") == 1
    assert "Secret" not in [one["kind"] for one in found]


def test_a_cluster_can_form_and_only_nodes_count_towards_its_budget() -> None:
    found = render(*REQUIRED, *WORKER)
    nodes = only(found, "StatefulSet")["spec"]
    service, stable = (one for one in found if one["kind"] == "Service")
    (worker,) = only(found, "Deployment")["spec"]["template"]["spec"]["containers"]
    hosts = [one.partition(".")[0] for one in worker["env"][0]["value"].split(",")]
    assert hosts == [*NODES, stable["metadata"]["name"]]
    assert nodes["podManagementPolicy"] == "Parallel"
    assert nodes["serviceName"] == service["metadata"]["name"]
    assert service["spec"]["publishNotReadyAddresses"]
    worker_labels = only(found, "Deployment")["spec"]["template"]["metadata"]["labels"]
    budget = only(found, "PodDisruptionBudget")["spec"]
    for selector in (service["spec"]["selector"], budget["selector"]["matchLabels"]):
        assert selector.items() <= nodes["template"]["metadata"]["labels"].items()
        assert not selector.items() <= worker_labels.items()


def test_the_web_pods_get_no_node_key_and_monitors_select_their_ports(tmp_path: Path) -> None:
    found = render(*REQUIRED, *WORKER, *values_from("web:", tmp_path))
    pods = {
        one["metadata"]["name"]: one["spec"]["template"]
        for one in found
        if "template" in one.get("spec", ())
    }
    (web,) = pods["coord-web"]["spec"]["containers"]
    assert {"--allow-host=coord.example.com", "--ca=/etc/coord-web/ca.crt"} <= set(web["args"])
    assert ".key" not in json.dumps(pods["coord-web"]["spec"]["volumes"])
    monitors = [one["spec"] for one in found if one["kind"] == "PodMonitor"]
    for monitor, name in zip(monitors, ("coord", "coord-worker"), strict=True):
        assert monitor["selector"]["matchLabels"] == pods[name]["metadata"]["labels"]
        ports = [one["name"] for one in pods[name]["spec"]["containers"][0]["ports"]]
        assert monitor["podMetricsEndpoints"][0]["port"] in ports
    assert 'metrics_names = ["*"]' in only(found, "ConfigMap")["data"]["coord.toml"]


def test_values_become_settings_that_a_node_accepts(tmp_path: Path) -> None:
    (tmp_path / "values.yaml").write_text(
        "replicas: 5\ntls: {mode: none}\nconfig: {snapshot_bytes: 1073741824, reflection: true}"
    )
    own = ("--values", str(tmp_path / "values.yaml"))
    found = render(*REQUIRED, *own, *values_from("backup:", tmp_path))
    (tmp_path / "coord.toml").write_text(only(found, "ConfigMap")["data"]["coord.toml"])
    config = load_config({"node_id": "coord-4"}, tmp_path / "coord.toml")
    assert (len(config.members), config.insecure, config.snapshot_bytes) == (5, True, 1 << 30)
    assert config.backup_destination == "s3://backups/coord"
    assert str(config.backup_key_file) == "/etc/coord/backup/key"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("setting", "error"),
    [
        ("adminTokenHash=", "adminTokenHash is required"),
        ("backup.destination=/backups", "backup.destination must be"),
        ("tls.mode=cert-manager", "tls.issuerRef.name is required"),
        ("resources.limit.memory=1Gi", "limit"),
        ("image.pullPolicy=always", "pullPolicy"),
        ("replica=5", "replica"),
        (r"podLabels.app\.kubernetes\.io/component=web", "selects its pods by that label"),
        ("config.log_levl=debug", "log_levl"),
        ("config.log_level=verbose", "log_level"),
        ("config.snapshot_bytes=1Gi", "snapshot_bytes"),
        ("config.heartbeat_interval_ms=200", "three times"),
    ],
)
def test_unusable_values_are_refused(setting: str, error: str) -> None:
    with pytest.raises(AssertionError, match=f"(?s)Error: .*{error}"):
        render(*REQUIRED, "--set-string", setting)


def test_the_schema_has_every_setting() -> None:
    stored = gen_chart_schema.PATH.read_text()
    assert stored == gen_chart_schema.schema(), "run python -m scripts.lib.gen_chart_schema"


@pytest.mark.slow
def test_new_settings_leave_the_config_map_of_running_pods_alone(tmp_path: Path) -> None:
    old = only(render(*REQUIRED), "ConfigMap")
    old["metadata"]["annotations"] = {"meta.helm.sh/release-name": "coord"}
    # Without an API server, a file stands in for the result of `lookup`.
    chart = shutil.copytree(CHART, tmp_path / "chart")
    (chart / "live.json").write_text(json.dumps({"items": [old, {"metadata": {"name": "other"}}]}))
    file = chart / "templates/configmap.yaml"
    file.write_text(re.sub(r"lookup [^)]*", '.Files.Get "live.json" | fromJson', file.read_text()))
    change = ("--set-string", "config.pipeline=4,config.reflection=True")
    found = list(YAML(typ="safe").load_all(helm("template", "coord", chart, *REQUIRED, *change)))
    maps = {one["metadata"]["name"]: one["data"] for one in found if one["kind"] == "ConfigMap"}
    assert maps.pop(old["metadata"]["name"]) == old["data"]
    volume = only(found, "StatefulSet")["spec"]["template"]["spec"]["volumes"][0]
    assert list(maps) == [volume["configMap"]["name"]]


def test_network_policies_admit_only_named_sources(tmp_path: Path) -> None:
    options = ("--set", "web.enabled=true", *values_from("networkPolicy:", tmp_path))
    found = render(*REQUIRED, *WORKER, *options)
    rules = {
        one["metadata"]["name"]: one["spec"]["ingress"] or []
        for one in found
        if one["kind"] == "NetworkPolicy"
    }
    assert {name: [one["ports"][0]["port"] for one in some] for name, some in rules.items()} == {
        "coord-node": ["peer", "client", "client", "http"],
        "coord-worker": ["metrics"],
        "coord-web": [],
    }
    assert all(one["from"] for some in rules.values() for one in some)
    nodes = only(found, "StatefulSet")["spec"]["selector"]
    assert rules["coord-node"][0]["from"] == [{"podSelector": nodes}]


def test_numbers_ipv6_and_the_condition_of_a_parent_chart(tmp_path: Path) -> None:
    (values := tmp_path / "values.yaml").write_text(
        "{image: {tag: 20261228}, podAnnotations: {port: 7600}, ipv6: true, enabled: true}"
    )
    found = render(*REQUIRED, *WORKER, "--set=web.enabled=true", f"--values={values}", "-n", "12")
    pod = only(found, "StatefulSet")["spec"]["template"]
    assert {one["metadata"]["namespace"] for one in found} == {"12"}
    assert pod["spec"]["containers"][0]["image"] == "coord:20261228"
    assert pod["metadata"]["annotations"]["port"] == "7600"
    assert sorted(re.findall(r"\[::\]:7(\d)00", json.dumps(found))) == list("45678")


@pytest.mark.parametrize("name", ["a" * 53, "coord.prod"])
def test_a_release_name_that_pods_cannot_have_is_refused(name: str) -> None:
    with pytest.raises(AssertionError, match="at most 52 characters and no dots"):
        helm("template", name, CHART, *REQUIRED)


async def test_a_node_sees_only_its_own_key_and_its_renewal(tmp_path: Path) -> None:
    pod = only(render(*REQUIRED), "StatefulSet")["spec"]["template"]["spec"]
    node, copier = pod["containers"]
    assert {one["name"] for one in node["volumeMounts"]} == {"data", "config", "tmp", "tls"}
    for name in NODES:
        (secret := tmp_path / "secrets" / name).mkdir(parents=True)
        for file in "ca.crt", "tls.crt", "tls.key":
            (secret / file).write_text(name)
    paths = {one["mountPath"]: tmp_path / one["name"] for one in copier["volumeMounts"]}
    sidecar = Container(tmp_path / "log", paths, {"NODE": "coord-1"})

    def keys() -> list[str]:
        return [key.read_text() for key in tmp_path.glob("tls/*/*.key")]

    sidecar.start([one.replace("sleep 10", "sleep 0.05") for one in copier["args"]])
    try:
        await eventually(lambda: keys() == ["coord-1"])
        (tmp_path / "new").write_text("renewed")
        (tmp_path / "new").replace(tmp_path / "secrets/coord-1/tls.key")
        await eventually(lambda: keys() == ["renewed"])
    finally:
        assert await stop_all([sidecar]) == [0]


@pytest.mark.parametrize("component", ["node", "worker", "web"])
def test_each_kind_of_pod_has_its_own_settings(component: str, tmp_path: Path) -> None:
    fields = {
        "serviceAccountName": "123",
        "automountServiceAccountToken": True,
        "runtimeClassName": "gvisor",
        "priorityClassName": "high",
        "nodeSelector": {"pool": "a"},
        "tolerations": [{"key": "spot", "tolerationSeconds": 3_600_000}],
        "affinity": {"podAffinity": {}},
    }
    volume, mount = {"name": "models", "emptyDir": {}}, {"name": "models", "mountPath": "/models"}
    own_spread = {"maxSkew": 2, "labelSelector": {"matchLabels": {"a": "b"}}}
    values = fields | {
        "podLabels": {"year": 2027},
        "podAnnotations": {"note": "a: b\nc"},
        "topologySpreadConstraints": [{"maxSkew": 1}, own_spread],
        "extraVolumes": [volume],
        "extraVolumeMounts": [mount],
    }
    (file := tmp_path / "values.json").write_text(
        json.dumps(values if component == "node" else {component: values})
    )

    def workloads(*options: str) -> dict[str, Manifest]:
        found = render(*REQUIRED, *WORKER, "--set=web.enabled=true", *options)
        return {
            one["metadata"]["labels"]["app.kubernetes.io/component"]: one["spec"]
            for one in found
            if one["kind"] in ("StatefulSet", "Deployment")
        }

    before, after = workloads(), workloads(f"--values={file}")
    selector, pod = before.pop(component)["selector"], after.pop(component)["template"]
    assert after == before
    assert pod["metadata"]["labels"] == selector["matchLabels"] | {"year": "2027"}
    assert pod["metadata"]["annotations"]["note"] == "a: b\nc"
    assert {name: pod["spec"][name] for name in fields} == fields
    spread = [{"maxSkew": 1, "labelSelector": selector}, own_spread]
    assert pod["spec"]["topologySpreadConstraints"] == spread
    assert volume in pod["spec"]["volumes"]
    assert mount in pod["spec"]["containers"][0]["volumeMounts"]


@pytest.mark.parametrize("setting", ["autoscaled=true,worker.replicas=2", "replicas=null"])
def test_the_number_of_workers_can_be_left_to_an_autoscaler(setting: str) -> None:
    found = render(*REQUIRED, *WORKER, f"--set=worker.{setting}")
    assert "replicas" not in only(found, "Deployment")["spec"]


def test_outside_clients_reach_only_the_client_port_of_ready_nodes(tmp_path: Path) -> None:
    outside = "--set=clientService.type=LoadBalancer,tls.extraDnsNames={coord.example.com}"
    found = render(*REQUIRED, *values_from("tls:", tmp_path), outside)
    headless, balanced = (one["spec"] for one in found if one["kind"] == "Service")
    assert balanced == {
        "type": "LoadBalancer",
        "selector": headless["selector"],
        "ports": headless["ports"][:1],
    }
    names = [one["spec"]["dnsNames"][-1] for one in found if one["kind"] == "Certificate"]
    assert names == ["coord.example.com"] * 3
    options = "clientService.loadBalancerSourceRanges={192.0.2.0/24}"
    options = "--set", f"{options},clientService.externalTrafficPolicy=Local"
    for found, count in (render(*REQUIRED, *options), 0), (render(*REQUIRED, *options, outside), 2):
        spec = [one["spec"] for one in found if one["kind"] == "Service"][1]
        assert len(spec.keys() - balanced.keys()) == count  # a ClusterIP Service must have neither
    with pytest.raises(AssertionError, match="full access to everyone"):
        render(*REQUIRED, outside, "--set=tls.mode=none")


@pytest.mark.slow
@pytest.mark.parametrize("commit", [RELEASES["0.4.0"], LAST_COMMIT])
def test_the_reused_values_of_a_release_give_the_same_workloads(
    commit: str, tmp_path: Path
) -> None:
    """`--reuse-values` replaces the chart's defaults with those of the installed release."""
    if reason := why_missing(commit):
        pytest.skip(reason)
    chart = shutil.copytree(CHART, tmp_path / "chart")
    defaults = output_of("git", "show", f"{commit}:deploy/helm/coord/values.yaml", cwd=ROOT)
    (chart / "values.yaml").write_text(defaults)
    options = *REQUIRED, *WORKER, "--set=web.enabled=true", "--namespace=default"
    reused = YAML(typ="safe").load_all(helm("template", "coord", chart, *options))
    assert [one for one in reused if one] == render(*options)


@pytest.fixture
def api_server(tmp_path: Path) -> Iterator[ApiServer]:
    tool("etcd")
    with etcd_server(tmp_path) as storage, kube_apiserver(tmp_path, storage) as server:
        yield server


@pytest.mark.long
def test_an_api_server_accepts_the_manifests(api_server: ApiServer, tmp_path: Path) -> None:
    labels = {"pod-security.kubernetes.io/warn": "restricted"}
    namespace = {"metadata": {"name": "strict", "labels": labels}}
    assert api_server.call("/api/v1/namespaces", namespace) == (201, "")

    def dry_run(one: Manifest) -> tuple[int, str]:
        group = "api/v1" if one["apiVersion"] == "v1" else f"apis/{one['apiVersion']}"
        path = f"/{group}/namespaces/strict/{one['kind'].lower()}s".replace("policys", "policies")
        return api_server.call(f"{path}?dryRun=All&fieldValidation=Strict", one)

    base = (*REQUIRED, *WORKER, "--set", "web.enabled=true", "--namespace", "strict")
    for options in (
        values_from("backup:", tmp_path),
        (*values_from("worker:", tmp_path), "--set", "clientService.type=LoadBalancer"),
        (*SHARED_BACKUPS, "--set", "maintenance=true,storage.className=ssd,worker.replicas=null"),
        ("--set", "tls.mode=none,replicas=1,podAnnotations.a=b,worker.env[0].name=A"),
    ):
        for one in render(*base, *options):
            assert dry_run(one) == (201, ""), one["kind"]
    as_root = render(*base, "--set", "podSecurityContext.runAsUser=0")
    assert "restricted" in dry_run(only(as_root, "StatefulSet"))[1]


def test_the_web_pods_log_in_through_the_provider_of_the_nodes() -> None:
    web = ("--set", "web.enabled=true,web.oidc.enabled=true,web.oidc.existingSecret=sso")
    nodes = ("--set", "config.jwt_issuer=https://id.example.com,config.jwt_audience=coord")
    pod = only(render(*REQUIRED, *web, *nodes), "Deployment")["spec"]["template"]["spec"]
    assert {
        "--oidc-issuer=https://id.example.com",
        "--oidc-client-id=coord",
        "--oidc-client-secret-file=/etc/coord-web/oidc-client-secret",
    } <= set(pod["containers"][0]["args"])
    secret = {"name": "sso", "items": [{"key": "client-secret", "path": "oidc-client-secret"}]}
    assert {"secret": secret} in pod["volumes"][1]["projected"]["sources"]
    with pytest.raises(AssertionError, match=r"config\.jwt_issuer"):
        render(*REQUIRED, *web)


def test_a_worker_s_home_is_a_writable_copy_of_that_in_its_image(tmp_path: Path) -> None:
    def pod_with(*options: str) -> Manifest:
        worker = "image.repository=coord,worker.enabled=true,worker.image=agent,tls.mode=none"
        return only(render("--set", worker, *options), "Deployment")["spec"]["template"]["spec"]

    pod, home = pod_with(), {"name": "home", "mountPath": "/var/lib/coord"}
    assert home in pod["containers"][0]["volumeMounts"]
    (copier,), image, volume = pod["initContainers"], tmp_path / "image", tmp_path / "volume"
    (image / ".cache").mkdir(parents=True)
    (image / ".cache/model").write_text("weights")
    volume.mkdir()
    paths = {home["mountPath"]: image, copier["volumeMounts"][0]["mountPath"]: volume}
    Container(tmp_path / "log", paths).run_blocking(copier["command"])
    assert (volume / ".cache/model").read_text() == "weights"

    pod = pod_with("--set", "worker.writableHome=false")
    assert "initContainers" not in pod
    assert home not in pod["containers"][0]["volumeMounts"]
