"""Templates, static files, and the security headers of every response."""

from __future__ import annotations

import hashlib
from collections.abc import Mapping
from functools import cache
from importlib.resources import files
from pathlib import PurePath
from typing import Final, NamedTuple

import jinja2
from markupsafe import Markup
from starlette.responses import HTMLResponse, Response

from coord.client import NotFoundError
from coord.client.diagnosis.load import cpu_text
from coord.common.advice import has_command
from coord.common.escapes import escape_text
from coord.common.pointers import TOO_LARGE_TO_SHOW
from coord.web.dashboard import formats, subjects
from coord.web.dashboard.cookies import Cookies
from coord.web.dashboard.patches import with_diffs
from coord.web.dashboard.summaries import brief
from coord.web.dashboard.visit import Visit

HEADERS: Final = {
    "Content-Security-Policy": (
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; "
        "connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'"
    ),
    "Cache-Control": "no-store",
    "Cross-Origin-Opener-Policy": "same-origin",
    "Cross-Origin-Resource-Policy": "same-origin",
    "Referrer-Policy": "same-origin",  # with "no-referrer", forms would send `Origin: null`
    "X-Frame-Options": "DENY",
}
_PACKAGE: Final = "coord.web.dashboard"
_TYPES: Final = {".css": "text/css", ".js": "text/javascript", ".svg": "image/svg+xml"}
_FILTERS: Final = "counted duration gist iso number relative shown size state_name tone"


class _Asset(NamedTuple):
    content: bytes
    media_type: str
    version: str


@cache
def _assets() -> dict[str, _Asset]:
    found = {}
    for file in (files(_PACKAGE) / "static").iterdir():
        if media_type := _TYPES.get(PurePath(file.name).suffix):
            content = file.read_bytes()
            found[file.name] = _Asset(content, media_type, hashlib.sha256(content).hexdigest()[:12])
    return found


def static_file(name: str, version: str) -> Response | None:
    """Return a static file. Browsers may keep it only if it is the version that they asked for,
    because replicas differ during an upgrade."""
    if (asset := _assets().get(name)) is None:
        return None
    keep = "max-age=31536000, immutable" if version == asset.version else "no-cache"
    return Response(asset.content, 200, {**HEADERS, "Cache-Control": keep}, asset.media_type)


def _printable(value: object) -> object:
    """Make control characters and overrides of the writing direction visible."""
    is_plain = isinstance(value, str) and not isinstance(value, Markup)
    return escape_text(str(value)) if is_plain else value


@cache
def _environment() -> jinja2.Environment:
    environment = jinja2.Environment(
        loader=jinja2.PackageLoader(_PACKAGE),
        autoescape=True,
        undefined=jinja2.StrictUndefined,
        finalize=_printable,
        trim_blocks=True,
        lstrip_blocks=True,
        auto_reload=False,
    )
    environment.filters.update({name: getattr(formats, name) for name in _FILTERS.split()})
    environment.filters["with_diffs"] = with_diffs
    environment.filters["brief"] = brief
    environment.globals["subjects"] = subjects
    environment.filters["cpu_text"] = cpu_text
    environment.tests["advice"] = has_command
    return environment


def render(
    visit: Visit, template: str, context: Mapping[str, object], status: int = 200
) -> Response:
    """Return a page."""

    def static(name: str) -> str:
        return visit.exact_url(f"static/{name}", {"v": _assets()[name].version})

    cookies = Cookies(visit.request)
    common = {
        "visit": visit,
        "url": visit.url,
        "static": static,
        "can_act": visit.can_act,
        "now_ms": visit.now_ms,
        "csrf": cookies.csrf,
        "refresh_ms": 0,
        "nav": "",
    }
    html = _environment().get_template(f"{template}.html").render({**common, **context})
    response = HTMLResponse(html, status, HEADERS)
    cookies.save_nonce(response)
    return response


def download(name: str, content: bytes) -> Response:
    """Return a stored value as a file that the browser saves and never displays."""
    if content == TOO_LARGE_TO_SHOW:
        raise NotFoundError("the history does not return values of more than 1 MiB")
    headers = {**HEADERS, "Content-Disposition": f'attachment; filename="{name}"'}
    return Response(content, 200, headers, "application/octet-stream")
