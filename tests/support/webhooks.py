"""Delivering webhooks to an ASGI application."""

import hmac
import json

import httpx

SECRET = "whsec_c2VjcmV0LW9mLXRoZS10ZXN0cw=="


async def post(app, body, headers, path="/") -> httpx.Response:
    async with httpx.AsyncClient(transport=httpx.ASGITransport(app)) as http:
        return await http.post(f"http://localhost{path}", content=body, headers=headers)


def github_headers(body: bytes, delivery: str) -> dict[str, str]:
    signature = hmac.new(SECRET.encode(), body, "sha256").hexdigest()
    return {"x-hub-signature-256": f"sha256={signature}", "x-github-delivery": delivery}


async def deliver(app, data, delivery="d1", path="/", headers=None) -> httpx.Response:
    """Post an event as GitHub does."""
    body = data if isinstance(data, bytes) else json.dumps(data).encode()
    return await post(app, body, github_headers(body, delivery) | (headers or {}), path)
