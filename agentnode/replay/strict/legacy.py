"""Reads stored data: the strict journals of releases up to 0.7.0, in which an `Iterable` arrived as
an iterator and was no part of a call's data."""

from __future__ import annotations

from contextlib import suppress
from typing import Any

from agentnode.replay.journal.call import Call, Kind, name_of
from agentnode.replay.journal.lease_paths import portable
from agentnode.replay.strict.application import Application
from agentnode.replay.strict.data import FUNCTION, Reader, UnusableError, encode_plain, within


class Iterables(Reader):
    """The `lists` that a replay has read for an `Iterable`, by their IDs."""

    def __init__(self, application: Application) -> None:
        super().__init__(application)
        self.lists: dict[int, object] = {}

    def digest_without(self, call: Call, inside: str) -> str | None:
        """Return the digest under which such a release has recorded a step or an effect."""
        self._seen, self._image = {}, []
        values = self.values_of(call.function, call.args, call.kwargs)
        if call.kind is Kind.EFFECT:
            values, inside = {FUNCTION: name_of(call.function), **values}, ""
        with suppress(UnusableError, RecursionError):
            if (
                self.lists
                and call.data
                and (digest := self.read(values).digest) != call.data.digest
            ):
                return within(inside, digest) if inside else digest
        return None

    def _of_object(self, value: Any) -> Any:
        return None if id(value) in self.lists else super()._of_object(value)

    def _text_or_list(self, value: Any) -> str:
        """The shortcuts for built-in data apply only to a value without such a list."""
        plain, usual = self._plain(value), Reader(self._application)
        return usual._text(value) if plain == usual._plain(value) else portable(encode_plain(plain))
