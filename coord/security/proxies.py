"""Which outgoing connections go through an HTTP proxy.

gRPC reads its proxy from the environment and would use it even for loopback. This module makes the
decision instead, so that all connections to a node take the same route and errors can name it."""

from __future__ import annotations

import ipaddress
import os
import re
from collections.abc import Mapping
from dataclasses import field
from typing import Final
from urllib.parse import unquote

from coord.common.records import dataclass

# The first variable that is set counts, even if it is empty. gRPC ignores upper-case spellings.
_PROXY_VARIABLES: Final = ("grpc_proxy", "https_proxy", "http_proxy")
_BYPASS_VARIABLES: Final = ("no_grpc_proxy", "no_proxy", "NO_PROXY")
# gRPC's second mechanism is opt-in: a proxy address, and the IP ranges that are reached through it.
_ADDRESS_PROXY: Final = "GRPC_ADDRESS_HTTP_PROXY"
_ADDRESS_PROXY_RANGES: Final = "GRPC_ADDRESS_HTTP_PROXY_ENABLED_ADDRESSES"
_URL: Final = re.compile(r"http://(?:(?P<login>[^@/?#]*)@)?(?P<address>[^@/?#]+)(?:[/?#][^@]*)?")
_HOST: Final = re.compile(r"(?P<host>\[[0-9A-Fa-f:.]+\]|[\w.-]+)(?::(?P<port>[0-9]{1,5}))?")
_DEFAULT_PORT: Final = 443  # gRPC's, also for proxies


@dataclass(frozen=True, slots=True)
class Proxy:
    """An HTTP proxy. `variable` configures it, and `login` is "user:password" or empty."""

    host: str
    port: int
    variable: str
    login: str = field(default="", repr=False)

    def explain(self, problem: str) -> str:
        """Return a connection error that names this proxy, without its login."""
        remedy = f"add the host to {_first_set(_BYPASS_VARIABLES[:1], os.environ) or 'no_proxy'}"
        if self.variable == _ADDRESS_PROXY:
            remedy = f"remove the host from {_ADDRESS_PROXY_RANGES}"
        return (
            f"{problem} (through the proxy {self.host}:{self.port} from {self.variable}; "
            f"to connect directly, {remedy})"
        )


def host_of(address: str) -> str:
    """Return the host in HOST:PORT, without the brackets of an IPv6 address."""
    return address.rpartition(":")[0].strip("[]")


def is_loopback(host: str) -> bool:
    """Return whether a host means this machine, judged without a DNS lookup."""
    address = _ip_address(host)
    if address is None:
        return f".{host.lower().rstrip('.')}".endswith(".localhost")
    address = getattr(address, "ipv4_mapped", None) or address
    return address.is_loopback or address.is_unspecified


def proxy_for(address: str, environment: Mapping[str, str] = os.environ) -> Proxy | None:
    """Return the proxy through which a client reaches the node at HOST:PORT, or None."""
    host = host_of(address)
    if is_loopback(host):
        return None
    variable = _first_set(_PROXY_VARIABLES, environment)
    bypassed = environment.get(_first_set(_BYPASS_VARIABLES, environment), "")
    proxy = _parse(environment.get(variable, ""), variable)
    if proxy is not None and not _is_listed(address, bypassed):
        return proxy
    if _is_listed(address, environment.get(_ADDRESS_PROXY_RANGES, "")):
        return _parse(f"http://{environment.get(_ADDRESS_PROXY, '')}", _ADDRESS_PROXY)
    return None


def _first_set(names: tuple[str, ...], environment: Mapping[str, str]) -> str:
    return next((name for name in names if name in environment), "")


def _parse(url: str, variable: str) -> Proxy | None:
    """Return the proxy in a URL. Like gRPC, ignore one whose scheme is not http."""
    parts = _URL.fullmatch(url.strip())
    place = _HOST.fullmatch(parts["address"]) if parts else None
    if parts is None or place is None:
        return None
    port = int(place["port"] or _DEFAULT_PORT)
    return Proxy(place["host"], port, variable, unquote(parts["login"] or ""))


def _is_listed(address: str, entries: str) -> bool:
    """Return whether a list of name suffixes, IP ranges or "*" covers HOST:PORT."""
    host, port = host_of(address).lower(), address.rpartition(":")[2]
    ip = _ip_address(host)
    for entry in entries.lower().replace(",", " ").split():
        has_port = entry.count(":") == 1 or "]:" in entry
        name = (entry.removesuffix(f":{port}") if has_port else entry).strip("[]")
        if name and host.endswith(name.removeprefix("*")):
            return True
        try:
            if ip is not None and ip in ipaddress.ip_network(name, strict=False):
                return True
        except ValueError:
            continue
    return False


def _ip_address(host: str) -> ipaddress.IPv4Address | ipaddress.IPv6Address | None:
    try:
        return ipaddress.ip_address(host)
    except ValueError:
        return None
