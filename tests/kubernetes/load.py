"""Continuous load on the cluster, and its verdict."""

from __future__ import annotations

import json
import re
import time
from collections.abc import Iterator
from contextlib import contextmanager

from tests.kubernetes.lab import apply
from tests.kubernetes.ledger import MAX_PAUSE_S, Ledger
from tests.support.sandbox import Terminal

_PROGRAMS = '"$PYTHONPATH"/tests/kubernetes'


class Load:
    """One writer runs in a pod, and another can run outside the cluster. Neither restarts."""

    def __init__(self, host: Terminal) -> None:
        self._host, self._path = host, host.folder / "ledger"
        self._writers: list[str] = []
        self.pauses: dict[str, float] = {}
        self._path.touch()
        host.run(f"python {_PROGRAMS}/ledger.py ledger &>ledger.log & echo $! >ledger.pid")

    @property
    def ledger(self) -> Ledger:
        return Ledger.read(self._path)

    def start_in_a_pod(self, image: str) -> None:
        self._host.run(
            "kubectl create secret generic writer --from-file=admin=cluster/admin.credentials"
        )
        (endpoints,) = re.findall(r"coord-0\S+:7400", self._host.run("helm get notes coord"))
        container = {
            "name": "writer",
            "image": image,
            "args": ["python", "writer.py", "pod"],
            "env": [
                {"name": "COORD_ENDPOINTS", "value": endpoints},
                {"name": "COORD_CREDENTIALS", "value": "/etc/writer/admin"},
            ],
            "resources": {"requests": {"cpu": "200m"}},
            "volumeMounts": [{"name": "writer", "mountPath": "/etc/writer"}],
        }
        spec = {
            "restartPolicy": "Never",
            "enableServiceLinks": False,
            "securityContext": {"fsGroup": 10001},
            "containers": [container],
            "volumes": [{"name": "writer", "secret": {"secretName": "writer", "defaultMode": 288}}],
        }
        pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "writer"}, "spec": spec}
        apply(self._host, pod)
        self._writers.append("pod")
        self._wait_for_writes()

    def start_outside(self) -> None:
        self._host.run(f"python {_PROGRAMS}/writer.py outside &>writer.log & echo $! >writer.pid")
        self._writers.append("outside")
        self._wait_for_writes()

    @contextmanager
    def during(self, step: str) -> Iterator[None]:
        """Record each writer's longest pause in a block."""
        began_s = time.monotonic()
        yield
        self._wait_for_writes()
        for writer in self._writers:
            pause_s = self.pauses[f"{step}, {writer}"] = self.ledger.longest_pause_s(
                writer, began_s
            )
            print(f"== {step}: {time.monotonic() - began_s:.0f} s; {writer} paused {pause_s:.2f} s")

    def long_pauses(self) -> dict[str, float]:
        return {step: pause_s for step, pause_s in self.pauses.items() if pause_s > MAX_PAUSE_S}

    def stop(self) -> None:
        """Stop the writers, and give the workers time to finish."""
        if "outside" in self._writers:
            self._host.run("kill $(cat writer.pid)")
        self._host.run("kubectl delete pod writer")
        self._writers.clear()
        deadline = time.monotonic() + 120
        while self.ledger.unfinished() and time.monotonic() < deadline:
            time.sleep(0.5)

    def faults(self) -> list[str]:
        self._host.run("coord kv get load/ --prefix -o json >keys.json")
        stored = json.loads((self._host.folder / "keys.json").read_text())["kvs"]
        ledger = self.ledger
        print(f"== {len(ledger.names('key'))} keys and {len(ledger.names('task'))} tasks")
        return ledger.faults([one["value"] for one in stored])

    def _wait_for_writes(self) -> None:
        now_s = time.monotonic()
        for writer in self._writers:
            while max(self.ledger.writes_of(writer), default=0) < now_s:
                assert time.monotonic() < now_s + 120, f"the writer {writer!r} has stopped"
                time.sleep(0.5)
