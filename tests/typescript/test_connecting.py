"""Credentials files and proxies, which the TypeScript SDK must read as Python does."""

import asyncio
import json
import subprocess

import pytest

from coord.security.credentials import CredentialsError, load_credentials
from coord.security.proxies import proxy_for
from tests.support.typescript import NODE, SDK, needs_typescript

pytestmark = needs_typescript

TOKEN = 'token = "coord.abc.SECRET"\n'
CLEAN = f"{TOKEN}namespace = \"stäge\"\nroots = '''\n-----BEGIN X-----\nabc\n'''\n"
VALID = [
    *[CLEAN.encode(one) for one in ("utf-8", "utf-8-sig", "utf-16", "utf-16-le", "utf-16-be")],
    f"\ufeff{CLEAN}".encode("utf-16-be"),
    *[CLEAN.replace("\n", one).encode() for one in ("\r\n", "\r")],
    CLEAN.replace("namespace", '"namespace"').encode(),
    CLEAN.replace('"stäge"', '"""st\\U000000e4\\\n  ge""" # namespace = "old"').encode(),
]
INVALID = [
    (f"{TOKEN}namespace = staging".encode(), "not valid TOML (line 2"),
    (f"{TOKEN}namespace = “staging”".encode(), "not valid TOML (line 2"),
    (f"{TOKEN}{TOKEN}".encode(), "not valid TOML (line 2"),
    (f"{TOKEN}namespace = 7".encode(), "namespace must be a quoted string"),
    (f'{TOKEN}namspace = "staging"'.encode(), 'unknown setting "namspace"'),
    (f'{TOKEN}[staging]\nnamespace = "staging"'.encode(), 'unknown setting "staging"'),
    (f'{TOKEN}roots = "ca.pem"'.encode(), "roots must be PEM text"),
    (CLEAN.encode("cp1252"), "save it as UTF-8"),
]
READ = """
import { accessOf } from "./dist/credentials.js";
const answer = (credentials) => {
  try {
    const { token, namespace, tls } = accessOf({ credentials, endpoints: "localhost:1" });
    return [token, namespace, tls.ca];
  } catch (error) {
    return util.inspect(error);
  }
};
"""
ROUTE = """
import { proxyFor } from "./dist/proxies.js";
const answer = ([address, env]) => Object.values(proxyFor(address, env) ?? {});
"""
PUT = """
import { Client } from "coord-sdk";
const answer = async (endpoints) => {
  const client = new Client({ endpoints, timeoutMs: endpoints.startsWith("denied") ? 1 : 30_000 });
  return client.put("key", "value").catch((error) => error.message).finally(() => client.close());
};
"""


def answers(program, inputs, **env):
    """Return what the program's function `answer` gives for each input."""
    head = 'import fs from "node:fs"; import util from "node:util";'
    tail = "const all = JSON.parse(fs.readFileSync(0)).map(answer);"
    tail += "console.log(JSON.stringify(await Promise.all(all)));"
    command = NODE, "--input-type=module", "-e", head + program + tail
    data = json.dumps(inputs).encode()
    return json.loads(subprocess.check_output(command, cwd=SDK, env=env, input=data))


def test_a_credentials_file_is_read_or_rejected_as_by_python(tmp_path):
    paths = []
    for number, data in enumerate([*VALID, *dict(INVALID)]):
        paths.append(tmp_path / str(number))
        paths[-1].touch(0o600)
        paths[-1].write_bytes(data)
    read = dict(zip(paths, answers(READ, list(map(str, paths))), strict=True))
    for path in paths[: len(VALID)]:
        expected = load_credentials(path)
        assert read[path] == [expected.token, "stäge", expected.roots.decode()]
    for path, (_, message) in zip(paths[len(VALID) :], INVALID, strict=True):
        with pytest.raises(CredentialsError):
            load_credentials(path)
        assert message in read[path]
        assert str(path) in read[path]
        assert "SECRET" not in read[path]


def test_the_choice_of_a_proxy_is_that_of_python():
    """Nothing connects to these addresses."""
    hosts = "localhost A.localhost. notlocalhost 127.9.9.9 0.0.0.0 [::1] [::ffff:127.0.0.1]"
    hosts += " db.corp DB.Corp 192.0.2.7 [2001:db8::7]"
    proxy = {"https_proxy": "http://a%40b:c@proxy.test:3128/"}
    lists = "*", "a, .corp,", "*.corp", "db.corp:7400", "db.corp:1", "192.0.2.0/24", "192.0.2.0/"
    lists += "192.0.2.0/99", "2001:db8::/32", "[2001:db8::7]:7400", "2001:db8:0::7", ","
    environments = [
        {},
        proxy,
        {"HTTPS_PROXY": "http://proxy.test:1"},
        {"https_proxy": "socks5://proxy.test:1", "http_proxy": "http://proxy.test:2"},
        {"http_proxy": "http://proxy.test:80"},
        proxy | {"grpc_proxy": ""},
        proxy | {"NO_PROXY": ".corp"},
        proxy | {"no_grpc_proxy": "", "no_proxy": "*"},
        *[proxy | {"no_proxy": one} for one in lists],
        {
            "GRPC_ADDRESS_HTTP_PROXY": "proxy.test:3",
            "GRPC_ADDRESS_HTTP_PROXY_ENABLED_ADDRESSES": "192.0.2.0/24",
        },
    ]
    cases = [(f"{host}:7400", env) for host in hosts.split() for env in environments]
    for case, answer in zip(cases, answers(ROUTE, cases), strict=True):
        one = proxy_for(*case)
        assert answer == ([f"{one.host}:{one.port}", one.variable, one.login] if one else []), case


@pytest.mark.slow
async def test_only_remote_nodes_are_reached_through_the_proxy(address):
    requests = []

    async def copy(reader, writer):
        try:
            while data := await reader.read(65_536):
                writer.write(data)
        except ConnectionError:
            pass
        finally:
            writer.close()

    async def tunnel(reader, writer):
        requests.append(request := (await reader.readuntil(b"\r\n\r\n")).decode())
        if "denied" in request:
            writer.write(b"HTTP/1.1 403 Forbidden\r\n\r\n")
            writer.close()
            return
        node_reader, node_writer = await asyncio.open_connection(*address.split(":"))
        writer.write(b"HTTP/1.1 200 OK\r\n\r\n")
        await asyncio.gather(copy(reader, node_writer), copy(node_reader, writer))

    async with await asyncio.start_server(tunnel, "127.0.0.1", 0) as server:
        proxy = f"127.0.0.1:{server.sockets[0].getsockname()[1]}"
        endpoints = [address, "node.test:7400", "denied.test:7400"]
        *stored, error = await asyncio.to_thread(
            answers, PUT, endpoints, https_proxy=f"http://ann:secret@{proxy}"
        )
    assert stored == [True, True]
    assert {request.split()[1] for request in requests} == set(endpoints[1:])
    assert all("Basic YW5uOnNlY3JldA==" in request for request in requests)
    assert f"denied.test:7400 through the proxy {proxy} from https_proxy" in error
    assert "secret" not in error
