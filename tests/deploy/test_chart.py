"""The Helm chart: what it renders, what an API server says to that, and nodes started from it."""

from __future__ import annotations

import datetime as dt
import json
import os
import re
import shutil
import tomllib
from collections.abc import AsyncIterator, Iterator
from dataclasses import replace
from pathlib import Path
from urllib.parse import urlsplit

import httpx
import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID
from ruamel.yaml import YAML

from coord.node.config import load_config
from coord.security.authority import Authority
from coord.security.credentials import load_credentials, save_credentials
from scripts.lib import gen_chart_schema
from tests.support.api_server import ApiServer, kube_apiserver, pem_of
from tests.support.bash import last_backup, paste
from tests.support.containers import ROOT, Container, output_of, run_script, stop_all, tool
from tests.support.doctor import findings_of, has
from tests.support.etcd import etcd_server
from tests.support.kubernetes import CHART, NODES, Kubernetes, Manifest, helm, only, render
from tests.support.pages import Page, Shell
from tests.support.waiting import eventually

PAGE = Page("operations/kubernetes.md")
REQUIRED = ("--set", "image.repository=coord", "--set-string", f"adminTokenHash={'a' * 64}")
WORKER = ("--set", "worker.enabled=true,worker.image=agent:1,worker.credentialsSecret=agent")
SHARED_BACKUPS = ("--set", "backup.destination=/var/backups/coord,backup.claimName=backups")
SUBMIT = """coord task submit --queue hello --payload '"Ada"' --wait"""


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


def test_a_cluster_can_form_and_only_nodes_count_towards_its_budget() -> None:
    found = render(*REQUIRED, *WORKER)
    nodes, service = only(found, "StatefulSet")["spec"], only(found, "Service")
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
    cluster = Kubernetes(tmp_path)
    cluster.manifests = render(*REQUIRED)
    for one in NODES:
        cluster.secrets[f"{one}-tls"] = {"ca.crt": b"", "node.crt": b"", "node.key": one.encode()}
    pod = only(cluster.manifests, "StatefulSet")["spec"]["template"]["spec"]
    node, sidecar = (cluster.container("coord-1", pod, one) for one in pod["containers"])

    def keys() -> list[bytes]:
        mounts = [one for one in node.replacements.values() if isinstance(one, Path)]
        return [key.read_bytes() for mount in mounts for key in mount.rglob("*.key")]

    sidecar.start([one.replace("sleep 10", "sleep 0.05") for one in pod["containers"][1]["args"]])
    try:
        await eventually(lambda: keys() == [b"coord-1"])
        (tmp_path / "new").write_bytes(b"renewed")
        (tmp_path / "new").replace(tmp_path / "coord-1-secrets/coord-1/tls.key")
        await eventually(lambda: keys() == [b"renewed"])
    finally:
        assert await stop_all([sidecar]) == [0]


@pytest.fixture
async def kubernetes(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Kubernetes]:
    tool("helm")
    monkeypatch.chdir(tmp_path)
    (tmp_path / "agent.py").write_text((ROOT / "examples/hello/tasks.py").read_text())
    cluster = Kubernetes(tmp_path, *SHARED_BACKUPS, "--set", "config.backup_log_interval_ms=10000")
    yield cluster
    codes = await stop_all(cluster.pods.values())
    assert not any(codes), "every pod shuts down cleanly on SIGTERM"


def shell_for(kubernetes: Kubernetes) -> Shell:
    async def grep(*arguments: str) -> None:
        print(output_of("grep", *arguments))

    async def export(*assignments: str) -> None:
        os.environ.update(one.split("=") for one in assignments if "ENDPOINTS" not in one)

    forwarded = f"127.0.0.1:{kubernetes.ports['coord-0'][7400]}"
    programs = {"helm": kubernetes.helm, "kubectl": kubernetes.kubectl}
    return Shell([forwarded], grep=grep, export=export, **programs)


async def install(kubernetes: Kubernetes) -> Shell:
    shell = shell_for(kubernetes)
    await run_script(shell, PAGE.block("helm install"))
    await shell.run(PAGE.block("port-forward").replace("coord doctor\n", ""))
    await shell.run(PAGE.block("worker.enabled"))
    assert "Hello, Ada!" in await shell.run(SUBMIT)
    return shell


@pytest.mark.slow
async def test_the_guide_installs_a_working_cluster(kubernetes: Kubernetes) -> None:
    await install(kubernetes)
    (worker,) = only(kubernetes.manifests, "Deployment")["spec"]["template"]["spec"]["containers"]
    for probe in ("startupProbe", "readinessProbe", "livenessProbe"):
        path = worker[probe]["httpGet"]["path"]
        await kubernetes.pods["worker"].until_probe(kubernetes.ports["worker"][7800], path)
    found = await findings_of(f"127.0.0.1:{kubernetes.ports['coord-1'][7400]}")
    assert has(found, "ok quorum"), found
    assert has(found, "ok certificates"), found


@pytest.mark.long
async def test_the_autoscaling_guide_gives_keda_its_number(kubernetes: Kubernetes) -> None:
    shell, page = await install(kubernetes), Page("operations/autoscaling.md")
    await shell.run(page.block("helm upgrade"))
    await shell.run("coord task submit --queue reports --payload one")
    authentication, scaled = (
        one["spec"] for one in YAML(typ="safe").load_all(page.block("ScaledObject"))
    )
    workers = {one["metadata"]["name"]: one for one in kubernetes.manifests}[
        scaled["scaleTargetRef"]["name"]
    ]
    assert "replicas" not in workers["spec"]
    (secret,), trigger = authentication["secretTargetRef"], scaled["triggers"][0]["metadata"]
    token, url = (
        kubernetes.secrets[secret["name"]][secret["key"]].decode(),
        urlsplit(trigger["url"]),
    )
    port = kubernetes.ports["web"][url.port]
    await kubernetes.pods["web"].until_probe(port)
    async with httpx.AsyncClient(headers={"Host": url.netloc}, trust_env=False) as http:
        local = f"http://127.0.0.1:{port}{url.path}"
        assert (await http.get(local)).status_code == 401
        response = await http.get(local, headers={"Authorization": f"Bearer {token}"})
    assert response.json()[trigger["valueLocation"]] == 1
    await kubernetes.pods["worker"].until_probe(kubernetes.ports["worker"][7800], "/metrics")


@pytest.mark.long
async def test_the_guide_restores_a_backup(kubernetes: Kubernetes, tmp_path: Path) -> None:
    shell = await install(kubernetes)
    await shell.run("coord kv put kept before")
    await eventually(lambda: any(tmp_path.glob("backups/[!.]*.backup")), what="a scheduled backup")
    await shell.run(f"coord backup create {tmp_path}/backups")
    await shell.run("coord kv put kept after")
    shell.variables["destination"] = "/var/backups/coord"
    listed = last_backup(await paste(shell, PAGE.block("maintenance=true")))
    built = last_backup(await paste(shell, PAGE.block("--from $destination")))
    await shell.run(f"kubectl exec coord-2 -- coord backup verify {built}")
    (tmp_path / "coord-1-data/data").rename(tmp_path / "lost")
    await paste(shell, f"file=$destination/{listed}\n{PAGE.block('backup restore')}")
    assert "before" in await shell.run("coord kv get kept")
    assert has(await findings_of(shell.endpoints), "problem hold")
    await shell.run("coord cluster resume")
    assert "Hello, Ada!" in await shell.run(SUBMIT)


@pytest.mark.long
async def test_a_node_is_rebuilt_on_a_new_volume(kubernetes: Kubernetes, tmp_path: Path) -> None:
    shell = await install(kubernetes)
    await stop_all([kubernetes.pods["coord-1"]])
    (tmp_path / "coord-1-data").rename(tmp_path / "deleted-claim")
    await shell.run("kubectl delete pod coord-1\nkubectl rollout status statefulset/coord")
    assert "learner" not in await shell.run("coord status")


@pytest.mark.long
async def test_nodes_accept_the_certificates_that_the_chart_requests(
    kubernetes: Kubernetes, tmp_path: Path
) -> None:
    """Another CA than that of `coord init` issues them."""
    values = values_from("tls:", tmp_path)
    ca = Authority.create("company")
    for one in render(*REQUIRED, *values):
        if one["kind"] == "Certificate":
            kubernetes.secrets[one["spec"]["secretName"]] = issue(one["spec"], ca)
    assert len(kubernetes.secrets) == len(NODES)
    shell, script = shell_for(kubernetes), PAGE.block("helm install")
    script = re.sub(r"(?s)for node.*done\n", "", script).replace(
        "--wait", f"--wait {' '.join(values)}"
    )
    await run_script(shell, script)
    path = tmp_path / "cluster/admin.credentials"
    save_credentials(path, replace(load_credentials(path), roots=ca.pem, certificate=b"", key=b""))
    os.environ["COORD_CREDENTIALS"] = str(path)
    await shell.run(PAGE.block("worker.enabled"))
    assert "Hello, Ada!" in await shell.run(SUBMIT)


def issue(spec: Manifest, ca: Authority) -> dict[str, bytes]:
    """Return the Secret for a cert-manager Certificate."""
    assert spec["usages"] == ["digital signature", "server auth", "client auth"]
    assert (spec["privateKey"]["algorithm"], spec["privateKey"]["size"]) == ("ECDSA", 256)
    key, now = ec.generate_private_key(ec.SECP256R1()), dt.datetime.now(dt.UTC)
    names = [
        *map(x509.UniformResourceIdentifier, spec["uris"]),
        *map(x509.DNSName, spec["dnsNames"]),
    ]
    uses = [ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH]
    certificate = (
        x509.CertificateBuilder(
            ca.certificate.subject,
            x509.Name.from_rfc4514_string(f"CN={spec['commonName']}"),
            key.public_key(),
            x509.random_serial_number(),
            now,
            now + dt.timedelta(days=90),
        )
        .add_extension(x509.SubjectAlternativeName(names), critical=False)
        .add_extension(x509.ExtendedKeyUsage(uses), critical=False)
        .sign(ca.key, hashes.SHA256())
    )
    return {
        "ca.crt": ca.pem,
        "tls.crt": certificate.public_bytes(serialization.Encoding.PEM),
        "tls.key": pem_of(key),
    }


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
