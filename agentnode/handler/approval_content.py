"""The content of an approval: how it is stored, summarized and returned to the handler."""

from __future__ import annotations

import copy
import hashlib
import json
from collections.abc import Mapping
from typing import Any, Final

from agentnode.base.outcome import text_of
from agentnode.base.values import MAX_RESULT_BYTES, UNUSABLE, ValueType, to_message
from agentnode.errors import PermanentError
from agentnode.replay.journal.outcomes import stored
from coord.client.blobs.large_values import too_large
from coord.client.tasks.approvals import BYTES_MARK

_SUMMARY_CHARS: Final = 200
_LISTS: Final = (list, tuple, set, frozenset)
_PLAIN: Final = (str, bytes, int, float, bool, type(None), dict, *_LISTS)


class Content:
    """A copy of what a handler has passed to `ctx.approve`, which other branches cannot change."""

    def __init__(self, name: str, value: Any) -> None:
        self._what = f"the content of approval {name!r}"
        try:
            self.data = (BYTES_MARK if isinstance(value, bytes) else b"") + to_message(value)
            self.value = copy.deepcopy(value)
        except Exception as error:
            raise PermanentError(f"{self._what} cannot be stored: {text_of(error)}") from None
        if len(self.data) > MAX_RESULT_BYTES:
            raise PermanentError(too_large(self._what, len(self.data)))

    @property
    def digest(self) -> dict[str, str]:
        """A stand-in that identifies the content."""
        return {"sha256": hashlib.sha256(self.data).hexdigest()}

    @property
    def summary(self) -> str:
        """The beginning of the content, for lists."""
        if isinstance(self.value, bytes):
            return f"{len(self.value):,} bytes"
        head = self.data[: 8 * _SUMMARY_CHARS]
        if isinstance(self.value, str):
            head = self.value[: _SUMMARY_CHARS + 1].encode(errors="replace")
        text = head.decode(errors="ignore")
        return text if len(text) <= _SUMMARY_CHARS else text[: _SUMMARY_CHARS - 1] + "…"

    def as_recorded(self, data: bytes) -> Any:
        """Return recorded content in the types of this one. They differ if an operator has kept the
        request of earlier code, or if the default of a field has changed."""
        if data == self.data:
            return self.value
        try:
            return _typed_like(self.value, stored(data))
        except (*UNUSABLE, ValueError) as error:
            raise PermanentError(
                f"{self._what} was recorded with another type ({text_of(error)}). A fork from"
                " before the request asks again"
            ) from None


def _typed_like(model: Any, plain: Any) -> Any:
    if isinstance(model, Mapping) and isinstance(plain, dict):
        keys = dict(zip(json.loads(to_message(dict.fromkeys(model))), model, strict=True))
        pairs = [(keys.get(key, key), one) for key, one in plain.items()]
        return {key: _typed_like(model.get(key), one) for key, one in pairs}
    if type(model) in _LISTS and isinstance(plain, list):
        models = list(model) or [None]
        models += models[-1:] * (len(plain) - len(models))
        return type(model)(map(_typed_like, models, plain, strict=False))
    if type(model) in _PLAIN or plain is None:
        return plain
    return ValueType(type(model), strict=False).read(json.dumps(plain).encode())
