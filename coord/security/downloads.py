"""Downloads over HTTP, which use the proxy of the environment except for loopback."""

from __future__ import annotations

import http.client
import urllib.request
from typing import Any, Final
from urllib.parse import urlsplit

from coord.security.proxies import is_loopback

USER_AGENT: Final = "coord"
"""Some firewalls refuse the default user agents of HTTP libraries."""


class _Proxies(urllib.request.ProxyHandler):
    """Decides for each request, including redirects. `used` describes the proxy of the last one."""

    used = ""

    def proxy_open(self, req: urllib.request.Request, proxy: str, scheme: str) -> Any:
        self.used = ""
        if is_loopback(urlsplit(req.full_url).hostname or ""):
            return None
        if not urllib.request.proxy_bypass(req.host):
            address = proxy.rpartition("@")[2].rpartition("://")[2].rstrip("/")
            self.used = f"the proxy {address} from {scheme}_proxy"
        try:
            return super().proxy_open(req, proxy, scheme)
        except ValueError:  # its message quotes the password
            raise ValueError("the proxy URL is malformed") from None


def download(url: str, max_bytes: int, timeout_s: float) -> bytes:
    """Return the first `max_bytes` at a URL. Raises OSError, which names the proxy if one was
    used."""
    proxies = _Proxies()
    opener = urllib.request.build_opener(proxies)
    opener.addheaders = [("User-Agent", USER_AGENT)]
    try:
        with opener.open(url, timeout=timeout_s) as response:
            return bytes(response.read(max_bytes))
    except (OSError, ValueError, http.client.HTTPException) as error:
        route = f" (through {proxies.used}; to connect directly, add the host to no_proxy)"
        raise OSError(f"{error}{route if proxies.used else ''}") from None
