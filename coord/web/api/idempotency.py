"""The Idempotency-Key header. It fills the field with which the cluster itself recognizes a repeat,
so this process remembers nothing, and a repeat may go to another replica."""

from __future__ import annotations

import hashlib
from typing import Any, Final

from coord.web.api.methods import ApiMethod
from coord.web.errors import invalid

HEADER: Final = "Idempotency-Key"
MAX_CHARS: Final = 200

_SUBMIT: Final = "/coord.v1.Tasks/Submit"
_PUBLISH: Final = "/coord.v1.Topics/Publish"
_OPEN: Final = "/coord.v1.Sessions/Open"
FIELDS: Final = {
    _SUBMIT: "tasks.idempotency_key",
    _PUBLISH: "messages.message_id",
    _OPEN: "nonce",
    "/coord.v1.Journal/Fork": "idempotency_key",
    "/coord.v1.Mailboxes/Send": "message_id",
    "/coord.v1.Waits/Signal": "signal_id",
    "/coord.v1.Workflows/Start": "id",
    "/coord.v1.Workflows/Fork": "new_id",
    "/coord.v1.Workflows/Signal": "signal.id",
}
"""The field that takes the key, by method. A value in the request itself takes precedence."""


def apply_key(method: ApiMethod, request: Any, header: str) -> None:
    """Put the key from the header into a request. Raises InvalidArgumentError."""
    if method.reads:
        return
    if method.path not in FIELDS:
        raise invalid(
            f"{method.path} does not support {HEADER}; to make it safe to repeat, set "
            "header.session_id and header.sequence",
            HEADER,
        )
    key = _key_in(header)
    parent, _, name = FIELDS[method.path].rpartition(".")
    if method.path in (_SUBMIT, _PUBLISH):
        for index, item in enumerate(getattr(request, parent)):
            setattr(item, name, getattr(item, name) or (f"{key}#{index}" if index else key))
    elif method.path == _OPEN:
        request.nonce = request.nonce or hashlib.sha256(key.encode()).digest()
    else:
        holder = getattr(request, parent) if parent else request
        setattr(holder, name, getattr(holder, name) or key)


def _key_in(header: str) -> str:
    is_quoted = len(header) > 1 and header[0] == header[-1] == '"'  # as in the IETF's draft
    key = header[1:-1] if is_quoted else header
    if not (0 < len(key) <= MAX_CHARS and key.isascii() and key.isprintable()):
        raise invalid(f"{HEADER} must be 1 to {MAX_CHARS} printable ASCII characters", HEADER)
    return key
