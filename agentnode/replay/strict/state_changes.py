"""The changes to an object and to everything in it, as JSON that a replay can apply in place.

A *holder* is a container or an object with attributes. Its *parts* are its items or attributes, by
index, key or name. A change lists the parts that one holder has lost and gained. It refers to an
existing object by a digest of its path, so unchanged values, secrets and clients are never stored.
"""

from __future__ import annotations

from collections import deque
from datetime import datetime
from functools import cached_property
from itertools import dropwhile
from types import SimpleNamespace
from typing import Any, Final, NoReturn
from zoneinfo import ZoneInfo

from pydantic import BaseModel, SecretStr
from pydantic.fields import FieldInfo

from agentnode.base.service_classes import is_service
from agentnode.interpreter.references import held_elsewhere
from agentnode.replay.journal import inert
from agentnode.replay.journal.exception_data import as_data, loaded, name_of, restore
from agentnode.replay.journal.marks import SCALARS, digest
from agentnode.replay.strict.application import Application
from agentnode.replay.strict.containers import state_of
from agentnode.replay.strict.data import Reader, UnusableError, _attributes_of
from agentnode.replay.strict.shared_objects import Found, Parts, SharedObjects
from coord.client.serializer.environment import is_secret, secret_variables
from coord.client.serializer.plain import SECRETS, is_record

_ATOMS: Final = (str, bytes, int, float, type(None), type, *SCALARS)
_CONTAINERS: Final = (dict, list, set, tuple, deque)
_MODEL_SLOTS: Final = ("__pydantic_fields_set__", "__pydantic_extra__", "__pydantic_private__")


class Snapshot:
    """Shallow copies of the holders in an object."""

    def __init__(
        self, root: object, shared: SharedObjects, application: Application, *, is_trusted: bool
    ) -> None:
        self._application, self._is_trusted = application, is_trusted
        self.objects: dict[str, Any] = {}  # by the digests of their paths
        self.paths: dict[int, str] = {}  # by the IDs of the objects
        self._holders: list[tuple[Any, Parts]] = []
        self.shared = shared
        self._found: dict[int, tuple[Found, bool]] = {}  # by the numbers of the new holders
        self._originals: dict[int, tuple[Any, bool]] = {}  # the same, for `apply`
        self._new: dict[int, object] = {}  # the new holders, by their IDs
        self.has_copy = False  # `apply` has not found a shared object
        self.has_new_client = False  # `changed` has left out an attribute
        todo = deque([(type(root).__name__, root)])
        while todo:
            path, value = todo.popleft()
            self.objects[digest(path, 16)] = value
            if self.paths.setdefault(id(value), path) == path and self._is_holder(value):
                self._holders.append((value, parts := parts_of(value)))
                inner = [key for key in parts if not isinstance(parts[key], _ATOMS)]
                todo += [(_path(path, value, key), parts[key]) for key in inner]
        self._states = list(map(state_of, self.objects.values()))

    def has_changed_queue(self) -> bool:
        """Return whether a queue or an event has changed, which cannot be recorded."""
        return self._states != list(map(state_of, self.objects.values()))

    @cached_property
    def _secrets(self) -> dict[str, str]:
        """The texts that are recorded by name: that of their variable, or their path's digest."""
        held = {k: v.get_secret_value() for k, v in self.objects.items() if type(v) is SecretStr}
        return {k: one for k, one in held.items() if is_secret("SECRET", one)} | secret_variables()

    def _is_holder(self, value: object) -> bool:
        if is_service(type(value)):
            return False
        if isinstance(value, (*_CONTAINERS, SimpleNamespace)):
            return True
        if (is_library := Reader(self._application).is_library)(type(value)):
            parts = parts_of(value).values() if is_record(value) else ()
            wraps_state = any(is_record(one) and not is_library(type(one)) for one in parts)
            return wraps_state or (is_record(value) and self._is_data(value))
        return not isinstance(value, (*_ATOMS, *SECRETS))

    def _is_data(self, value: object) -> bool:
        try:
            return bool(Reader(self._application).read({"value": value}).values)
        except UnusableError:
            return True

    def changed(self) -> list[tuple[Any, Parts, list[Any], Parts]]:
        """Return each changed holder with its old parts, its removed keys and its new parts."""
        found = []
        for holder, old in self._holders:
            now = parts_of(holder)
            moved = _out_of_order(now, old) if isinstance(holder, dict) else set()
            if not isinstance(holder, _CONTAINERS):  # a replay creates its own clients and secrets
                for key in [key for key in now if now[key] is not old.get(key)]:
                    is_new = now[key] is not None and id(now[key]) not in self.paths
                    if is_new and not (self._is_data(now[key]) or self._is_data(old.get(key))):
                        old[key] = now[key]
                        self.has_new_client = True
            removed = [key for key in old if key in moved or key not in now]
            added = {k: v for k, v in now.items() if k in moved or _differs(old.get(k, old), v)}
            if removed or added:
                found.append((holder, old, removed, added))
        return found

    def changes(self) -> list[Any]:
        """Return the changes since the snapshot, and the places of the new holders that other
        code holds too. Raises TypeError with a remedy if it cannot."""
        found, new, changed = [], dict[int, int](), self.changed()
        for holder, _, removed, added in changed:
            path = self.paths[id(holder)]
            keys = [self._encode(key, path, new) for key in removed]
            found.append([digest(path, 16), keys, self._encode_parts(holder, added, path, new)])
        holders, stored = [one[0] for one in changed], self._application.stored
        if any(id(one) in stored for one in holders) or self._application.is_outside(*holders):
            raise TypeError(
                "the changed object outlives the run, or has a holder that a replay lacks. Put"
                " its key or a copy.deepcopy of it in the state, and let tools reach a shared"
                " store or cache as a global variable instead"
            )
        # The search reads every global variable, so it runs only if there is a holder to find.
        is_held = new and held_elsewhere(self._new, holders + [added for *_, added in changed])
        shared = self.shared.find(new, self.paths) if is_held else ()
        self._found = {new[id(one.value)]: (one, is_local) for one, is_local in shared}
        return [found, [[at, *self.shared.place_of(*one)] for at, one in self._found.items()]]

    def undo(self) -> None:
        """Restore the holders, and the local objects that `changes` has found in them."""
        before = [(one.value, one.parts) for one, is_local in self._found.values() if is_local]
        for holder, old in [one[:2] for one in self.changed()] + before:
            _update(holder, list(parts_of(holder)), old)

    def apply(self, changes: list[Any]) -> None:
        """Make recorded changes. Raises LookupError if an object or a class no longer exists."""
        new: list[Any] = []
        edits, places = changes
        self._originals = {at: (one.value, is_local) for at, (one, is_local) in self._found.items()}
        if self._is_trusted and not self._found:  # an exported file may not choose objects
            values = self.shared.objects_at([place for _, *place in places])
            for (at, *_, is_local), one in zip(places, values, strict=True):
                self._originals[at] = None if id(one) in self.paths else one, is_local
        with inert.rebuilding(inert=not self._is_trusted):
            for path, removed, added in edits:
                keys = [self._decode(key, new) for key in removed]
                _update(holder := self.objects[path], keys, self._decode_parts(holder, added, new))
        self.has_copy = any(new[at] is not one for at, (one, _) in self._originals.items())
        outside = (new[at] for at, *_, is_local in places if not is_local)
        self._application.stored.update({id(one): one for one in outside})

    def take_replaced(self, arguments: Parts) -> dict[int, object]:
        """Return the objects that `apply` has replaced with copies, by their IDs. Leave out the
        tools' arguments, which a framework keeps without changing them."""
        kept = {id(one.value) for one, _ in self._found.values()} | self.shared.ids_in(arguments)
        new, self._new = self._new, {}
        return {key: one for key, one in new.items() if key not in kept}

    def _encode_parts(self, holder: Any, parts: Parts, path: str, new: dict[int, int]) -> list[Any]:
        return [
            [self._encode(one, _path(path, holder, pair[0]), new) for one in pair]
            + [pair[0] in _fields_of(holder)]
            for pair in parts.items()
        ]

    def _encode(self, value: Any, path: str, new: dict[int, int]) -> Any:
        """`new` numbers the new holders, so that two references to one stay the same object."""
        kind: Any = type(value)
        if kind is tuple:
            return ["tuple", *(self._encode(one, path, new) for one in value)]
        if kind is str and (names := [k for k, one in self._secrets.items() if one in value]):
            pieces = value.split(self._secrets[names[0]])
            return ["secret", names[0], *(self._encode(one, path, new) for one in pieces)]
        if kind is datetime and type(value.tzinfo) is ZoneInfo and value.tzinfo.key:
            return ["zoned", str(value), value.tzinfo.key, value.fold]
        if id(value) in self.paths:
            return ["old", digest(self.paths[id(value)], 16)]
        if id(value) in new:
            return ["same", new[id(value)]]
        is_object = kind.__new__ is object.__new__ and self._is_holder(value)
        if (is_object or kind in (dict, list, set)) and loaded(name_of(kind)) is kind:
            new[id(value)], self._new[id(value)] = len(new), value
            return ["new", name_of(kind), self._encode_parts(value, parts_of(value), path, new)]
        try:
            return as_data(value)
        except TypeError:
            raise TypeError(
                f"{path} is a new {kind.__name__}. Store plain data there, or a dataclass or"
                " pydantic model that is defined at the top level of a module. Create secrets and"
                " clients in the handler"
            ) from None

    def _decode_parts(self, holder: Any, parts: list[Any], new: list[Any]) -> Parts:
        """Leave out the fields that a deploy has removed, so that the state's digest differs."""
        found = [(self._decode(k, new), self._decode(v, new), is_field) for k, v, is_field in parts]
        return {k: v for k, v, was_field in found if not was_field or k in _fields_of(holder)}

    def _decode(self, data: Any, new: list[Any]) -> Any:
        match data:
            case ["tuple", *items]:
                return tuple(self._decode(one, new) for one in items)
            case ["secret", name, *pieces]:
                return self._secrets[name].join(self._decode(one, new) for one in pieces)
            case ["zoned", text, zone, fold]:
                return datetime.fromisoformat(text).replace(tzinfo=ZoneInfo(zone), fold=fold)
            case ["old", path]:
                return self.objects[path]
            case ["same", number]:
                return new[number]
            case ["new", name, pairs]:
                return self._decode_holder(loaded(name) or _missing(name), pairs, new)
        return restore(data, "a value", _missing)

    def _decode_holder(self, kind: type, pairs: list[Any], new: list[Any]) -> Any:
        original, is_local = self._originals.get(len(new), (None, False))
        new.append(value := original if type(original) is kind else self._create(kind))
        parts = self._decode_parts(value, pairs, new)
        if value is not original or is_local:
            _update(value, list(parts_of(value)) if value is original else [], parts)
            _add_defaults(value)
        if value is not original and isinstance(value, BaseModel):
            fields = type(value).model_fields.items()  # their values are recorded, not generated
            value.model_fields_set.update(k for k, one in fields if one.default_factory)
        return value

    def _create(self, kind: Any) -> Any:
        """Run no constructor. An exported file may choose only the application's data classes."""
        if kind in (dict, list, set):
            return kind()
        has_fields = issubclass(kind, BaseModel) or hasattr(kind, "__dataclass_fields__")
        is_own = has_fields and not Reader(self._application).is_library(kind)
        return object.__new__(kind) if self._is_trusted or is_own else _missing(name_of(kind))


def _missing(name: str) -> NoReturn:
    raise LookupError(name)


def _differs(old: object, new: object) -> bool:
    is_text_or_number = type(old) is type(new) and type(new) in (str, bytes, int, float)
    return old is not new and not (is_text_or_number and old == new)


def _fields_of(holder: object) -> dict[str, Any]:
    name = "model_fields" if isinstance(holder, BaseModel) else "__dataclass_fields__"
    return getattr(type(holder), name, {})


def _add_defaults(holder: object) -> None:
    """Set the fields that a deploy has added to the class of a recorded object."""
    for name, field in _fields_of(holder).items():
        if not hasattr(holder, name):
            info = FieldInfo.from_annotated_attribute(object, field)
            if not info.is_required():
                one = info.get_default(call_default_factory=True, validated_data=parts_of(holder))
                inert.store(holder, name, one)


def _path(parent: str, holder: object, key: object) -> str:
    return f"{parent}[{key!r}]" if isinstance(holder, _CONTAINERS) else f"{parent}.{key}"


def _out_of_order(now: Parts, old: Parts) -> set[Any]:
    """Return the keys that must be appended to give a dict its new order."""
    remaining = iter(old)
    return set(dropwhile(lambda key: key in remaining, now))


def parts_of(holder: Any) -> Parts:
    if isinstance(holder, dict | set):
        return dict(holder) if isinstance(holder, dict) else dict.fromkeys(holder)
    if isinstance(holder, BaseModel):
        return vars(holder) | {name: getattr(holder, name) for name in _MODEL_SLOTS}
    return dict(enumerate(holder)) if isinstance(holder, _CONTAINERS) else _attributes_of(holder)


def _update(holder: Any, removed: list[Any], added: Parts) -> None:
    if not isinstance(holder, _CONTAINERS):
        for name in set(removed) - added.keys():
            object.__delattr__(holder, name)
        for name, value in added.items():
            inert.store(holder, name, value)
    elif not isinstance(holder, tuple):
        lost = set(removed)
        parts = {key: one for key, one in parts_of(holder).items() if key not in lost} | added
        holder.clear()
        if isinstance(holder, dict | set):
            holder.update(parts)
        else:
            holder.extend(parts.values())
