"""The options that all commands share. `coord --help` shows them without loading the client."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, fields
from enum import StrEnum
from typing import Annotated, Any, Final

import typer

from coord.common.terminal.options import whole

DEFAULT_ENDPOINTS = "127.0.0.1:7400"
LONGEST_TIMEOUT_MS = 86_400_000


class Format(StrEnum):
    TABLE = "table"
    JSON = "json"


EndpointsOption = Annotated[
    str | None,
    typer.Option(
        "--endpoints",
        metavar="HOST:PORT,...",
        help="Cluster nodes. Default: COORD_ENDPOINTS.",
        show_default=DEFAULT_ENDPOINTS,
    ),
]
TokenOption = Annotated[
    str | None,
    typer.Option(
        "--token",
        metavar="TOKEN|@FILE|-",
        help="Access token. Default: COORD_TOKEN. Other users of this machine can see command "
        "lines.",
    ),
]
CredentialsOption = Annotated[
    str | None,
    typer.Option(
        "--credentials",
        metavar="FILE",
        help="Credentials file. Default: COORD_CREDENTIALS.",
    ),
]
NamespaceOption = Annotated[
    str | None,
    typer.Option(
        "--namespace",
        metavar="NAME",
        help="Namespace to work in. Default: COORD_NAMESPACE.",
    ),
]
OutputOption = Annotated[
    Format | None,
    typer.Option(
        "-o",
        "--output",
        metavar="table|json",
        help="Output format.",
        show_default="table",
    ),
]
TimeoutOption = Annotated[
    int | None,
    whole(
        "--timeout-ms",
        low=1,
        high=LONGEST_TIMEOUT_MS,
        help="Timeout for each call.",
        show_default="10000",
    ),
]


COMMON: Final[Mapping[str, Any]] = {
    "endpoints": EndpointsOption,
    "output": OutputOption,
    "timeout_ms": TimeoutOption,
    "token": TokenOption,
    "credentials": CredentialsOption,
    "namespace": NamespaceOption,
}
"""The common options by their names."""


@dataclass(frozen=True, slots=True)
class Common:
    """The common options; None = not given."""

    endpoints: str | None = None
    output: Format | None = None
    timeout_ms: int | None = None
    token: str | None = field(default=None, repr=False)
    credentials: str | None = None
    namespace: str | None = None

    def over(self, outer: Common) -> Common:
        """Return these options, and those before the command's name where these are not given."""
        names = [one.name for one in fields(self)]
        return Common(**{name: getattr(self, name) or getattr(outer, name) for name in names})
