"""The commands of the Kubernetes guide, as written, on a real Kubernetes and under load.

A test is a sequence of stages, each of which needs the cluster that the previous one leaves."""

from __future__ import annotations

import json
import re
import time
from collections.abc import Iterator
from dataclasses import replace
from urllib.parse import urlsplit

import pytest
from ruamel.yaml import YAML

from coord.security.authority import Authority
from coord.security.credentials import load_credentials, save_credentials
from scripts.lib.mutate.mutants import MUTANTS
from tests.kubernetes.certificates import CERTIFICATE_CRD, secret_for
from tests.kubernetes.lab import LAST_RELEASE, LOAD_BALANCER, MACHINE, REGISTRY, TOOLS, apply, lab
from tests.kubernetes.load import Load
from tests.support.bash import last_backup
from tests.support.old_build import NEW
from tests.support.pages import Page
from tests.support.sandbox import Terminal

pytestmark = [pytest.mark.long, pytest.mark.timeout(3_600)]

PAGE, AUTOSCALING = Page("operations/kubernetes.md"), Page("operations/autoscaling.md")
UPGRADE = "helm upgrade coord deploy/helm/coord --reuse-values"
ROLLED_OUT = "kubectl rollout status statefulset/coord --timeout 10m"
WORKERS_READY = "kubectl rollout status deployment/coord-worker --timeout 5m"
RELEASE_KEY = "--set worker.releaseKeySecret=agent"
NODE_PODS = "--selector app.kubernetes.io/component=node"
WORKER_PODS = "--selector app.kubernetes.io/component=worker"


@pytest.fixture(scope="module")
def machine() -> Iterator[Terminal]:
    (plant,) = [one for one in MUTANTS if one.name == "a-node-is-ready-before-its-peers-reach-it"]
    with lab((plant.path, plant.old, plant.new)) as host:
        yield host


@pytest.fixture
def host(machine: Terminal, request: pytest.FixtureRequest) -> Iterator[Terminal]:
    """A terminal in a directory of its own, with an empty Kubernetes namespace."""
    host = replace(machine, folder=machine.folder / request.node.name)
    host.variables = machine.variables | {"COORD_CREDENTIALS": "cluster/admin.credentials"}
    host.folder.mkdir()
    host.run("ln -s ../clone/deploy")
    yield host
    host.run(
        "kubectl get pods,pvc --output wide; tail *.log || true\n"
        "kubectl events --types Warning | tail --lines 30\n"
        "kubectl uncordon machine\n"
        "kubectl logs --selector app.kubernetes.io/name=coord --prefix --tail 30 || true\n"
        "cat *.pid | xargs --no-run-if-empty kill || true\n"
        "helm uninstall coord --ignore-not-found\n"
        "kubectl delete pods,pvc,secrets --all"
    )


def test_the_guide(host: Terminal) -> None:
    """With Helm 4."""
    install(host)
    connect_from_outside(host)
    add_workers(host, "agent:1")
    load = Load(host)
    load.start_in_a_pod(f"{REGISTRY}/agent:1")
    load.start_outside()
    for stage in (
        renew_the_certificates,
        customize_the_workers,
        add_the_dashboard_and_backups,
        change_a_setting,
        roll_back_a_bad_setting,
        drain_the_machine,
        rebuild_a_node,
        add_a_node,
        remove_a_node,
        upgrade_while_a_pod_is_not_ready,
        grow_the_disks,
        recover_administrator_access,
        scale_the_workers,
        connect_with_another_client,
    ):
        with load.during(stage.__name__):
            stage(host)
    load.stop()
    assert load.faults() == []
    restore(host)
    assert load.faults() == []
    assert load.long_pauses() == {}


def test_an_upgrade_from_the_last_release(host: Terminal) -> None:
    """With Helm 3. It ends with a rollout that must fail, because the nodes report ready early."""
    host.variables["HELM"] = f"{TOOLS}/helm3/bin/helm"
    assert host.run("helm version --short").startswith("v3.")
    host.run("ln -sfn ../release/deploy")
    install(host)
    add_workers(host, "agent:0", "--set worker.replicas=2", in_place_of=RELEASE_KEY)
    assert versions(host) == {LAST_RELEASE}
    load = Load(host)
    load.start_in_a_pod(f"{REGISTRY}/agent:1")
    host.run("ln -sfn ../clone/deploy")
    with load.during("upgrade"):
        prepare_the_worst_rollout(host)
        host.run(f"{UPGRADE}\n{ROLLED_OUT}")
        connect_from_outside(host)
        host.run(f"{UPGRADE} --set worker.image={REGISTRY}/agent:1 {RELEASE_KEY}\n{WORKERS_READY}")
        host.run("coord cluster level raise")
    assert versions(host) == {NEW.version}
    with load.during("scaling"):
        scale_the_workers(host)
    assert load.long_pauses() == {}

    with load.during("planted"):
        prepare_the_worst_rollout(host)
        host.run(f"{UPGRADE} --set image.tag=planted\n{ROLLED_OUT}")
    assert list(load.long_pauses()) == ["planted, pod"]
    load.stop()
    assert [one for one in load.faults() if one.startswith("lost")] == []


def test_certificates_like_those_of_cert_manager(host: Terminal) -> None:
    """The test issues them itself, from a CA that `coord init` did not create."""
    apply(host, CERTIFICATE_CRD)
    host.run("kubectl wait crd --all --for condition=Established")
    (host.folder / "values.yaml").write_text(PAGE.block("mode: cert-manager"))
    script = re.sub(r"(?s)for node.*done\n", "", PAGE.block("helm install"))
    options = "--values values.yaml --set 'tls.extraDnsNames={coord.example.com}'"
    host.run(script.replace("--wait", options))
    ca = Authority.create("company")
    requested = json.loads(host.run("kubectl get certificates --output json"))["items"]
    apply(host, *(secret_for(one["spec"], ca) for one in requested))
    host.run(ROLLED_OUT)
    path = host.folder / "cluster/admin.credentials"
    save_credentials(path, replace(load_credentials(path), roots=ca.pem, certificate=b"", key=b""))
    (host.folder / "cluster/authority/ca.crt").write_bytes(ca.pem)
    connect_from_outside(host)
    connect_with_another_client(host)
    add_workers(host, "agent:1")


def install(host: Terminal) -> None:
    host.run(PAGE.block("helm install"))
    # The forwarding outlives the script, so its output must not go to the test's pipes.
    host.run(f"exec &>doctor.log\n{PAGE.block('port-forward')}echo $! >forwarding.pid")
    assert "ok       quorum" in host.run("cat doctor.log")
    host.variables["COORD_ENDPOINTS"] = "127.0.0.1:7400"


def connect_from_outside(host: Terminal) -> None:
    """The test takes the part of a cloud's controller, which assigns the address."""
    host.run(PAGE.block("clientService.type"))
    status = json.dumps({"status": {"loadBalancer": {"ingress": [{"ip": LOAD_BALANCER}]}}})
    host.run(f"kubectl patch service coord-client --subresource status --patch '{status}'")
    host.until(f"iptables-save | grep --quiet '{LOAD_BALANCER}.*KUBE-EXT'")
    assert "leader" in host.run(PAGE.block("COORD_ENDPOINTS=coord.example.com"))
    host.variables["COORD_ENDPOINTS"] = "coord.example.com:7400"


def connect_with_another_client(host: Terminal) -> None:
    """etcdctl checks the name that it connects to."""
    host.run("echo 'correct horse' | coord user create ann --role admin --password")
    options = "--endpoints https://coord.example.com:7400 --cacert cluster/authority/ca.crt"
    host.run(f"etcdctl {options} --user 'ann:correct horse' put outside etcdctl")
    assert "etcdctl" in host.run("coord kv get outside")


def add_workers(host: Terminal, image: str, options: str = "", in_place_of: str = "") -> None:
    script = (
        PAGE.block("worker.enabled").replace("agent:1", image).replace(in_place_of, "").rstrip()
    )
    host.run(f"{script} {options}\n{WORKERS_READY}")
    script = 'git init -q; cp /bin/true .; cp true ~; ./true; ~/true; echo "in $PWD"'
    assert "in /tmp/" in in_a_workspace(host, script)


def in_a_workspace(host: Terminal, script: str) -> str:
    (host.folder / "payload").write_text(json.dumps(script))
    return host.run("coord task submit --queue load --type shell --payload @payload --wait")


def apply_values(host: Terminal, *blocks: str) -> None:
    """Combine blocks of the guide, because each change of `config` takes a rollout."""
    values: dict[str, dict[str, object]] = {}
    for block in blocks:
        for key, some in YAML(typ="safe").load(block).items():
            values.setdefault(key, {}).update(some)
    (host.folder / "values.yaml").write_text(json.dumps(values))
    host.run(f"{PAGE.block('--values values.yaml')}{ROLLED_OUT}\n{WORKERS_READY}")


def pods(host: Terminal, selector: str = NODE_PODS) -> dict[str, str]:
    """Return the UIDs of pods by name."""
    columns = "--no-headers --output custom-columns=:metadata.name,:metadata.uid"
    return dict(
        one.split() for one in host.run(f"kubectl get pods {selector} {columns}").splitlines()
    )


def members(host: Terminal) -> list[dict[str, str]]:
    host.run("coord status --output json >status.json")
    return json.loads((host.folder / "status.json").read_text())["members"]


def voters(host: Terminal) -> int:
    return sum(one["role"] in ("leader", "follower") for one in members(host))


def versions(host: Terminal) -> set[str]:
    return {one["version"] for one in members(host)}


def renew_the_certificates(host: Terminal) -> None:
    before = pods(host)
    host.run(PAGE.block("--renew"))
    for node in before:
        loaded = f"kubectl exec {node} -- cat /etc/coord/tls/{node}/tls.crt"
        host.until(f"{loaded} | cmp --silent - cluster/{node}/tls/node.crt")
    assert pods(host) == before


def customize_the_workers(host: Terminal) -> None:
    runtime = {"apiVersion": "node.k8s.io/v1", "kind": "RuntimeClass", "handler": "runc"}
    apply(host, runtime | {"metadata": {"name": "sandbox"}})
    host.run("kubectl create serviceaccount agent")
    host.run("kubectl create configmap prompts --from-literal greeting=Hello")
    before = pods(host)
    apply_values(host, PAGE.block("runtimeClassName"))
    host.until(f"[ $(kubectl get pods {WORKER_PODS},team!=research --output name | wc -l) = 0 ]")
    assert "Hello" in in_a_workspace(host, "cat /etc/prompts/greeting")
    fields = "{.items[0].spec.serviceAccountName} {.items[0].spec.runtimeClassName}"
    assert (
        host.run(f"kubectl get pods {WORKER_PODS} --output 'jsonpath={fields}'") == "agent sandbox"
    )
    assert pods(host) == before


def add_the_dashboard_and_backups(host: Terminal) -> None:
    """PodMonitors need an operator, and nothing here enforces the network policies."""
    start_s3(host)
    host.run("coord backup keygen backup.key")
    host.run("kubectl create secret generic backup-key --from-file key=backup.key")
    web = PAGE.block("podMonitor").replace("podMonitor:\n  enabled: true", "")
    apply_values(host, web, PAGE.block("networkPolicy:"), PAGE.block("s3://backups/coord"))
    host.run("kubectl rollout status deployment/coord-web")
    assert "<form" in curl(host, "coord.example.com", "/", "--location")


def start_s3(host: Terminal) -> None:
    identity = {"name": "a", "credentials": [{"accessKey": "a", "secretKey": "b"}]}
    identities = {"identities": [identity | {"actions": ["Admin"]}]}
    (host.folder / "s3.json").write_text(json.dumps(identities))
    host.run(
        f"mkdir s3; weed server -dir=s3 -ip={MACHINE} -master.telemetry=false -volume.max=20 "
        "-master.volumeSizeLimitMB=64 -s3 -s3.config=s3.json -s3.port.iceberg=0 "
        "-s3.localSocket=/run/s3 -filer.localSocket=/run/filer &>s3.log & echo $! >s3.pid"
    )
    variables = (
        f"AWS_ACCESS_KEY_ID=a AWS_SECRET_ACCESS_KEY=b AWS_ENDPOINT_URL=http://{MACHINE}:8333"
    )
    create = "import boto3; boto3.client('s3').create_bucket(Bucket='backups')"
    host.until(f'{variables} AWS_EC2_METADATA_DISABLED=true python -c "{create}"')
    literals = " ".join(f"--from-literal {one}" for one in variables.split())
    host.run(f"kubectl create secret generic backup-s3 {literals}")


def curl(host: Terminal, name: str, path: str, options: str = "") -> str:
    address = host.run("kubectl get service coord-web --output jsonpath={.spec.clusterIP}")
    host.until(f"iptables-save | grep --quiet '{address}.*KUBE-SVC'")
    route = f"--connect-to ::{address}:7700"
    return host.run(f"curl --silent --fail {route} {options} http://{name}{path}")


def prepare_the_worst_rollout(host: Terminal) -> None:
    """coord-1 has the shortest DNS cache, so it is the first to reach the restarted coord-2. It
    leads and is restarted next. The cluster then depends on coord-0, whose cache gets a fresh entry
    with the old address here."""
    host.run("coord leader transfer coord-1")
    log, reloaded = "../logs/dns-10.244.0.4", "Reloading complete"
    host.run(f": >{log}; kill -USR1 $(cat ../etc/dns-10.244.0.4.pid)")
    host.until(f"grep --quiet --text '{reloaded}' {log}")
    host.run("kubectl exec coord-0 -- getent hosts coord-2.coord.default.svc.cluster.local")


def change_a_setting(host: Terminal) -> None:
    before = pods(host)
    prepare_the_worst_rollout(host)
    host.run(PAGE.block("config.log_level"))
    assert not pods(host).items() & before.items()
    assert 'log_level = "debug"' in host.run(
        "kubectl exec coord-0 -- cat /etc/coord/config/coord.toml"
    )


def roll_back_a_bad_setting(host: Terminal) -> None:
    before = pods(host)
    host.run(f"{UPGRADE} --set config.data_dir=/missing")
    host.until("kubectl get pod coord-2 | grep --quiet -E 'Error|CrashLoopBackOff'")
    host.run(PAGE.block("helm rollback"))
    assert [name for name, uid in pods(host).items() if uid != before[name]] == ["coord-2"]


def drain_the_machine(host: Terminal) -> None:
    """The first evicted node has nowhere to go, so the budget protects the others."""
    drain = "kubectl drain machine --delete-emptydir-data --timeout 15s"
    before = pods(host)
    host.run(f"{drain} {NODE_PODS.replace('--', '--pod-')}", fails=True)
    assert len(pods(host).items() & before.items()) == 2
    host.run(f"kubectl uncordon machine\n{ROLLED_OUT}")


def rebuild_a_node(host: Terminal) -> None:
    volume = "kubectl get pvc data-coord-1 --output jsonpath={.spec.volumeName}"
    before = host.run(volume)
    host.run(PAGE.block("delete pvc data-coord-1"))
    assert host.run(volume) != before
    assert voters(host) == 3


def add_a_node(host: Terminal) -> None:
    host.run(PAGE.block("member add"))
    assert voters(host) == 4


def remove_a_node(host: Terminal) -> None:
    host.run(PAGE.block("member remove"))
    assert (voters(host), len(pods(host))) == (3, 3)


def upgrade_while_a_pod_is_not_ready(host: Terminal) -> None:
    """coord-0 cannot be scheduled until the repair."""
    host.run("kubectl cordon machine; kubectl delete pod coord-0")
    host.run(f"{UPGRADE} --set resources.limits.memory=4Gi 2>refusal", fails=True)
    assert "these pods are not ready: coord-0" in host.run("cat refusal")
    before = pods(host)
    assert "no node has been restarted" in host.run(PAGE.block("--set updateStrategy=OnDelete"))
    host.run(
        "kubectl uncordon machine; kubectl wait pod/coord-0 --for condition=Ready --timeout 3m"
    )
    assert [name for name, uid in pods(host).items() if uid != before[name]] == ["coord-0"]
    host.run(PAGE.block("--reuse-values --set updateStrategy=RollingUpdate") + ROLLED_OUT)
    limits = "--output jsonpath={.items[*].spec.containers[0].resources.limits.memory}"
    assert host.run(f"kubectl get pods {NODE_PODS} {limits}").split() == ["4Gi"] * 3


def grow_the_disks(host: Terminal) -> None:
    """The local volumes are large enough already, so only the claims change."""
    before = pods(host)
    host.run(PAGE.block("cascade=orphan") + ROLLED_OUT)
    assert pods(host) == before
    sizes = host.run("kubectl get statefulset,pvc --output jsonpath={..requests.storage}")
    assert sizes.split() == ["40Gi"] * 4


def recover_administrator_access(host: Terminal) -> None:
    host.run(PAGE.block("user recover"))
    assert "admin" in host.run("coord whoami --credentials recovered.credentials")


def scale_the_workers(host: Terminal) -> None:
    """The test reads the number as KEDA would, and sets the count through the same subresource."""
    host.run(AUTOSCALING.block("helm upgrade") + "kubectl rollout status deployment/coord-web")
    authentication, scaled = (
        one["spec"] for one in YAML(typ="safe").load_all(AUTOSCALING.block("ScaledObject"))
    )
    (secret,), trigger = authentication["secretTargetRef"], scaled["triggers"][0]["metadata"]
    read = f"kubectl get secret {secret['name']} --output jsonpath={{.data.{secret['key']}}}"
    header = f'--header "Authorization: Bearer $({read} | base64 -d)"'
    host.run("coord task submit --queue reports --payload one")
    url = urlsplit(trigger["url"])
    assert json.loads(curl(host, url.netloc, url.path, header))[trigger["valueLocation"]] == 1

    target = f"deployment/{scaled['scaleTargetRef']['name']}"
    host.run(f"kubectl scale {target} --replicas 3\n{WORKERS_READY}")
    host.run(f"{UPGRADE} --set worker.slots=6\n{WORKERS_READY}")
    assert host.run(f"kubectl get {target} --output jsonpath={{.spec.replicas}}") == "3"
    for count in 1, 0:
        host.run(f"kubectl scale {target} --replicas {count}")
        host.until(f"[ $(kubectl get pods {WORKER_PODS} --output name | wc -l) = {count} ]")
    host.run(f"kubectl scale {target} --replicas 2\n{WORKERS_READY}")


def restore(host: Terminal) -> None:
    """The continuous backup must have every write of the load, and coord-1 has lost its data."""
    host.run("coord kv put last written")
    host.variables |= {
        "destination": "s3://backups/coord",
        "key": "--key-file=/etc/coord/backup/key",
    }
    saved = f".backup.restorable_until_unix_ms >= {time.time() * 1000:.0f}"
    host.until(f"coord status --output json | jq --exit-status '{saved}'")
    assert ".backup" in host.run(PAGE.block("maintenance=true"))
    host.run("kubectl exec coord-1 -- rm -r /var/lib/coord/data")
    host.variables["file"] = last_backup(host.run(PAGE.block("--from $destination")))
    host.run(PAGE.block("backup restore"))
    assert "ON HOLD" in host.run("coord status")
    assert "written" in host.run("coord kv get last")
    host.run("coord cluster resume")
    assert "again" in in_a_workspace(host, "echo again")
