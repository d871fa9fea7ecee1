"""A real kube-apiserver on loopback, and the programs that talk to it."""

from __future__ import annotations

import contextlib
import json
import os
import ssl
import subprocess
import time
from collections.abc import Iterator
from http.client import HTTPSConnection
from pathlib import Path
from typing import Any

from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec

from tests.support.containers import tool
from tests.support.ports import free_port


def pem_of(key: ec.EllipticCurvePrivateKey) -> bytes:
    form = serialization.PrivateFormat.TraditionalOpenSSL
    return key.private_bytes(serialization.Encoding.PEM, form, serialization.NoEncryption())


class ApiServer:
    """A client of the test's own server. With `environment`, Helm and kubectl know no other."""

    def __init__(self, port: int, folder: Path) -> None:
        self._port, self._certificate = port, folder / "apiserver.crt"
        cluster = {
            "server": f"https://127.0.0.1:{port}",
            "certificate-authority": str(self._certificate),
        }
        config = {
            "apiVersion": "v1",
            "kind": "Config",
            "current-context": "test",
            "clusters": [{"name": "test", "cluster": cluster}],
            "users": [{"name": "test", "user": {"token": "secret"}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
        }
        self.kubeconfig = folder / "kubeconfig"
        self.kubeconfig.write_text(json.dumps(config))
        self.environment = {
            "PATH": os.environ["PATH"],
            "HOME": str(folder),
            "KUBECONFIG": str(self.kubeconfig),
        }

    def call(self, path: str, body: dict[str, Any] | None = None) -> tuple[int, str]:
        """Return the status, and the warnings and body of the response."""
        context = ssl.create_default_context(cafile=self._certificate)
        with contextlib.closing(HTTPSConnection("127.0.0.1", self._port, context=context)) as http:
            headers = {"Authorization": "Bearer secret", "Content-Type": "application/json"}
            http.request("POST" if body else "GET", path, body and json.dumps(body), headers)
            reply = http.getresponse()
            text = reply.read().decode()
            return reply.status, reply.getheader("Warning") or (text if reply.status >= 300 else "")


@contextlib.contextmanager
def running(program: str, options: str, folder: Path) -> Iterator[subprocess.Popen[bytes]]:
    with subprocess.Popen([tool(program), *options.split()], cwd=folder) as process:
        try:
            yield process
        finally:
            process.kill()


@contextlib.contextmanager
def kube_apiserver(folder: Path, storage: str) -> Iterator[ApiServer]:
    """Run a server whose etcd is at the address `storage`."""
    port = free_port()
    (folder / "key").write_bytes(pem_of(ec.generate_private_key(ec.SECP256R1())))
    (folder / "tokens").write_text("secret,admin,1,system:masters\n")
    options = (
        f"--etcd-servers http://{storage} --secure-port {port} --cert-dir . "
        "--bind-address 127.0.0.1 --advertise-address 127.0.0.1 --endpoint-reconciler-type none "
        "--token-auth-file tokens --service-account-issuer test --service-account-key-file key "
        "--service-account-signing-key-file key --service-cluster-ip-range 10.0.0.0/24 "
        "--disable-admission-plugins ServiceAccount"
    )
    with running("kube-apiserver", options, folder) as process:
        server, deadline = ApiServer(port, folder), time.monotonic() + 180
        while True:
            with contextlib.suppress(OSError):
                if server.call("/api/v1/namespaces/default")[0] == 200:
                    break
            assert process.poll() is None, "kube-apiserver has exited"
            assert time.monotonic() < deadline, "kube-apiserver did not start"
            time.sleep(0.5)
        yield server
