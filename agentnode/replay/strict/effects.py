"""The effects of a strict run. A key names one effect, and an effect whose outcome is unknown is
not made again under another key."""

from __future__ import annotations

from collections.abc import Hashable
from typing import Any, Final, NamedTuple

from agentnode.base.ports import JournalEntry, JournalState
from agentnode.replay.journal.call import Call
from agentnode.replay.journal.functions import inner_function
from agentnode.replay.journal.marks import Hints
from agentnode.replay.strict.application import Application
from agentnode.replay.strict.data import ATTRIBUTE, OWNER, Reader, image_of
from agentnode.replay.strict.identity import code_of
from agentnode.replay.strict.reasons import Change
from agentnode.replay.strict.records import Past
from coord.client.serializer.plain import SECRETS
from coord.common.causes import ReturnCause
from coord.common.released_messages import REPEATABLE


class _Secrets(NamedTuple):
    holder: object
    found: list[object]


_NONE: Final = _Secrets(None, [])
_BOUND: Final = (OWNER, ATTRIBUTE)


class EffectKeys:
    """The keys that this execution and earlier ones have used."""

    def __init__(self, past: Past) -> None:
        self._past = past
        self._used: dict[str, Hashable] = {}
        self._unknown: dict[Hashable, str] = {}  # the key of each such effect
        self._secrets: dict[str, dict[str, _Secrets]] = {}  # by key; only ever in memory

    def is_reused(self, call: Call) -> bool:
        """Note an effect, and return whether this execution has used its key for another one."""
        return self._used.setdefault(call.identity, _what(call)) != _what(call)

    def has_other_secrets(self, call: Call, application: Application) -> bool:
        """Note an effect, and return whether this execution has used its key with other secrets.
        A token may be renewed, so neither a failed effect nor a change in one object counts."""
        now = _SecretReader(application).secrets_of(call)
        first = self._secrets.setdefault(call.identity, now)
        pairs = ((now.get(name, _NONE), first.get(name, _NONE)) for name in now | first)
        return any(new.holder is not old.holder and new.found != old.found for new, old in pairs)

    def other_entry(self, call: Call) -> JournalEntry | None:
        """Return the entry that has an effect's key, if it was recorded with other data."""
        entry, hints = self._past.effects.get(call.identity, (None, Hints()))
        return entry if hints.state != call.data.digest else None

    def correctable_entry(self, call: Call) -> JournalEntry | None:
        """Return that entry if the effect is repeatable, and has no success or final failure."""
        may_repeat = call.repeatable and call.identity not in self._past.failed_effects
        entry = self.other_entry(call) if may_repeat else None
        return entry if entry and entry.state is JournalState.EFFECT_BEGUN else None

    def replaces_entry(self, call: Call) -> bool:
        """Return whether an effect may begin again under its key, although its data has changed."""
        if entry := self.correctable_entry(call):
            is_kept = f"{_differs(call, entry)}. {REPEATABLE}" in self._past.kept_reasons
            return is_kept or call.identity in self._past.rerun_effects
        entry = self.other_entry(call)
        return entry is not None and entry.state is JournalState.EFFECT_NOT_DONE

    def ended(self, call: Call, error: BaseException | None) -> None:
        """Note how an effect has ended."""
        if error is not None:
            self._secrets.pop(call.identity, None)
        if error is None or (isinstance(error, Exception) and call.had_no_effect(error)):
            if self._unknown.get(_what(call)) == call.identity:
                del self._unknown[_what(call)]
        else:
            self._unknown.setdefault(_what(call), call.identity)

    def objection(self, call: Call) -> Change | None:
        """Return why an effect without a record may not proceed, if anything."""
        entry = self.other_entry(call)
        if entry is not None and not self.replaces_entry(call):
            differs = _differs(call, entry)
            reason = (
                f"{differs}, which may have happened. --keep continues with that entry. To act"
                " again, give the effect another key"
            )
            cause = ReturnCause.CHANGED_EFFECT
            # A decision is recorded with its reason, which in older journals is always that one.
            if self.correctable_entry(call) and reason not in self._past.kept_reasons:
                reason, cause = f"{differs}. {REPEATABLE}", ReturnCause.REPEATABLE_EFFECT
            return Change(reason, cause=cause, differs_from=entry.number)
        key = self._unknown.get(_what(call), call.identity)
        if key == call.identity:
            return None
        reason = (
            f"{call} has the same function and data as effect {key!r}, whose outcome is unknown, so"
            " it could act twice. Check whether that has happened: --keep lets the new effect run"
        )
        return Change(reason, cause=ReturnCause.UNKNOWN_OUTCOME)


class _SecretReader(Reader):
    """Collects the secrets that the digest of a call's data leaves out."""

    def secrets_of(self, call: Call) -> dict[str, _Secrets]:
        """Return those in each value. The attributes of a bound object count as one value."""
        function, secrets = inner_function(call.function), dict[str, _Secrets]()
        owner = getattr(function, "__self__", function)
        for name, value in self.values_of(call.function, call.args, call.kwargs).items():
            key, holder = (OWNER, owner) if name.startswith(_BOUND) else (name, value)
            self._found = secrets.setdefault(key, _Secrets(holder, [])).found
            if name in call.data.images and image_of(value) is None:  # it is not built-in data
                self._plain(value)
        return secrets

    def _plain(self, value: Any) -> Any:
        if isinstance(value, SECRETS):
            self._found.append(value)
        return super()._plain(value)


def _differs(call: Call, entry: JournalEntry) -> str:
    return f"{call} has other data ({call.data.digest[:8]}) than in entry {entry.number}"


def _what(call: Call) -> Hashable:
    return call.data.digest, code_of(call)
