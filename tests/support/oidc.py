"""npm's `oidc-provider`, a node that accepts its tokens, and dashboards that log in through it."""

from __future__ import annotations

import subprocess
import tomllib
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import httpx

from coord.client import Client, Credentials
from coord.security.channels import served_in_process
from coord.security.jwts import JwtRules
from coord.web.settings import OidcSettings
from tests.support.extras import needs_extra
from tests.support.nodejs import NODE_DIR, needs_node
from tests.support.pages import Page, Shell
from tests.support.secured import ADMIN, connector, secured_node

GUIDE = Page("operations/login.md")
SECRET = "s3cret+with/odd:chars%"
ANN = "ann@example.com"


@contextmanager
def oidc_provider() -> Iterator[str]:
    """Run tests/node/oidc_provider.mjs, and yield its issuer."""
    needs_extra("oidc")
    command = [needs_node(), NODE_DIR / "oidc_provider.mjs"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        try:
            issuer = process.stdout.readline().decode().strip()
            assert issuer.startswith("http://127.0.0.1:"), "run scripts/setup-node"
            yield issuer
        finally:
            process.kill()


@dataclass
class Company:
    """A provider and a cluster. `oidc` is the setting for its dashboards."""

    oidc: OidcSettings
    address: str
    admin: Client

    async def control(self, **settings: Any) -> None:
        """Change the provider's `ttl_s`, `claims`, `down`, `skew_s` (of its clock) or `no_basic`
        (it rejects a secret in the Authorization header)."""
        async with httpx.AsyncClient(trust_env=False, verify=False) as http:
            url = httpx.URL(self.oidc.issuer).join("/control")
            (await http.post(url, json=settings)).raise_for_status()

    async def register(self, *dashboards: str, secret: str = SECRET, **more: str) -> None:
        """Reset the provider, and register the URLs of dashboards. `more` may have the ID tokens'
        `algorithm`, and the issuer's `path`."""
        uris = [f"{url}/login/callback" for url in dashboards]
        await self.control(new_key=True, redirect_uris=uris, secret=secret, ttl_s=3_600, **more)


@asynccontextmanager
async def company(issuer: str, folder: Path, **rules: str) -> AsyncIterator[Company]:
    """A cluster that is set up as the guide says, with its user ann@example.com."""
    config = tomllib.loads(GUIDE.block("jwt_user_claim"))
    wanted = {"audience": config["jwt_audience"], "user_claim": config["jwt_user_claim"]} | rules
    (secret_file := folder / "oidc-secret").write_text(f"{SECRET}\n")
    address = "oidc-node:1"
    async with secured_node(jwt=JwtRules(issuer, **wanted)) as secured:
        with served_in_process(address, connector(secured.node)):
            async with Client(address, credentials=Credentials(ADMIN.text)) as admin:
                command = GUIDE.block("coord user create").strip()
                await Shell([address]).run(f"{command} --token {ADMIN.text}")
                yield Company(OidcSettings(issuer, "coord", secret_file), address, admin)
