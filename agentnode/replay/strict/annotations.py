"""The digest of a call that is given a type with parameters, such as `list[Invoice]` or `A | B`.

Releases up to 0.9.0 read only the name `list`, and left unions out. `Reader` still does, because
other stored digests depend on it, so a call with such a value is read a second time here."""

from __future__ import annotations

from collections.abc import Callable
from types import UnionType
from typing import Any, ForwardRef, Literal, TypeAliasType, get_args, get_origin

from agentnode.replay.journal.generics import is_annotation
from agentnode.replay.strict.application import Application
from agentnode.replay.strict.data import Data, Reader, encode_plain, within


def with_parameters(
    data: Data,
    values: dict[str, Any],
    application: Application,
    is_recorded: Callable[[str], bool],
    is_spared: bool,
) -> Data:
    """Return the data of some values with a digest that tells their types apart. A call that is
    recorded keeps its digest. A spared run uses that of 0.9.0, whose workers may continue it."""
    exact = _ExactReader(application).read(values)
    # The last digits of a digest describe `data.values`, which lacks a union passed by keyword.
    is_aligned = exact.values.keys() == data.values.keys()
    digest = exact.digest if is_aligned else within(exact.digest, data.digest)
    if (is_spared or is_recorded(data.digest)) and not is_recorded(digest):
        return data
    return data._replace(digest=digest)


class _ExactReader(Reader):
    def _of_library_object(self, value: Any) -> Any:
        if not is_annotation(value):
            return super()._of_library_object(value)
        # This keeps the same records of libraries out of the data as the first reading does.
        self._has_gap |= super()._of_library_object(value) is None
        return self._spelled(value)

    def _spelled(self, value: Any) -> Any:
        if isinstance(value, ForwardRef):
            return value.__forward_arg__
        if type(value) is TypeAliasType:
            return [value.__name__]
        if not is_annotation(value):
            return _ExactReader(self._application)._plain(value)
        origin, parts = get_origin(value), list(map(self._spelled, get_args(value)))
        if origin in (UnionType, Literal):  # `typing` caches aliases whatever the order of these
            parts.sort(key=encode_plain)
        return [origin.__name__, parts]
