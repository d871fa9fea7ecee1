"""Hints: short digests that choose among the journal entries of one identity.

They describe where a call was made and what its function is bound to. A hint may change from one
run to the next, after a deployment or because an object holds a timestamp. So a hint that matches
selects an entry, and one that does not match leaves the choice to the order of the calls."""

from __future__ import annotations

import dataclasses
import dis
import functools
import sys
from collections.abc import Callable, Iterable, Mapping
from itertools import islice
from types import CodeType, FrameType, FunctionType, MemberDescriptorType, MethodType, ModuleType
from typing import Any, Final

import pydantic

from agentnode.replay.default import stamps
from agentnode.replay.execution.branches import ENTRY_POINTS
from agentnode.replay.journal.lease_paths import portable
from agentnode.replay.journal.marks import SCALARS, digest

_CODE_CHARS: Final = 4
_FRAME_CHARS: Final = _CODE_CHARS + 3
_MAX_FRAMES: Final = 12
_MAX_ITEMS: Final = 16
_MAX_TEXT: Final = 256
_MAX_CACHED: Final = 4_096
_LIBRARIES: Final = ("agentnode.", "coord.", "asyncio.", "contextlib.")
_PLAIN: Final = (str, bytes, int, bool, float, type(None))


class Code:
    """The digests of a code object. `layout` changes with any edit of the function, and `behavior`
    ignores how its lines are arranged. Neither depends on the position in the file."""

    def __init__(self, code: CodeType, module: str) -> None:
        self._code = code
        self.name = code.co_name
        self.module = module
        self.is_entry_point = f"{module}.".startswith(ENTRY_POINTS)
        self.is_library = f"{module}.".startswith(_LIBRARIES)
        self._frames: dict[int, str] = {}
        self._targets: dict[str, str] = {}
        self._defaults: tuple[object, str] = None, ""  # the last ones, and their text

    @functools.cached_property
    def behavior(self) -> str:
        return _behavior(self._code)

    @functools.cached_property
    def shape(self) -> str:
        """Like `behavior`, but it also ignores the names of captured variables."""
        return _shape(self._code)

    @functools.cached_property
    def syntax(self) -> str:
        """Like `behavior`, but the same in every version of Python, or "" if it is unknown."""
        return stamps.syntax_of_function(self._code)

    @functools.cached_property
    def stamp(self) -> str:
        return stamps.stamp_of(self.syntax)

    @property
    def file(self) -> str:
        return self._code.co_filename

    def place_of(self, function: FunctionType) -> str:
        """Return the mark of a lambda that this function defines, or "". Its parts stand for the
        number of lambdas, for the others, and for its own shape if none of them has that."""
        if not any(one is function.__code__ for one in self._lambdas):
            return ""
        own = function.__code__
        others = [_shape(one) if one is not own else "" for one in self._lambdas]
        shape = "" if _shape(own) in others else _shape(own)
        return digest(str(len(others)), 1) + digest(str(others), _CODE_CHARS - 1) + shape

    def target_of(self, site: str) -> str:
        """Return the mark of the variable that gets the result of the call at a site, or ""."""
        part = site[-_FRAME_CHARS:]
        if part not in self._targets:
            offset = next((at for at, one in self._frames.items() if one == part), None)
            name = "" if offset is None else _assigned_after(self._code, offset)
            self._targets[part] = name and f"={digest(name, _CODE_CHARS)}"
        return self._targets[part]

    @functools.cached_property
    def _lambdas(self) -> list[CodeType]:
        codes = [one for one in self._code.co_consts if type(one) is CodeType]
        return [one for one in codes if one.co_name == "<lambda>"]

    @functools.cached_property
    def layout(self) -> str:
        return digest(f"{self.behavior}{self._code.co_linetable!r}", _CODE_CHARS)

    @functools.cached_property
    def inner_functions(self) -> frozenset[str]:
        """The behaviors of the functions and lambdas that it defines."""
        return frozenset(_behavior(one) for one in self._code.co_consts if type(one) is CodeType)

    @functools.cached_property
    def read_only_cells(self) -> tuple[int, ...]:
        """The positions of the captured variables that the function does not assign."""
        assigned = {
            one.argval for one in dis.get_instructions(self._code) if one.opname == "STORE_DEREF"
        }
        return tuple(at for at, name in enumerate(self._code.co_freevars) if name not in assigned)

    def describe_defaults(self, defaults: tuple[object, ...] | None) -> str | None:
        """Return the text for a function's default values, or None if it may differ by run."""
        known, text = self._defaults
        if known is not defaults:
            if any(type(one) not in _PLAIN for one in defaults or ()):
                return None
            text = Describer().values(defaults or ())
            self._defaults = defaults, text
        return text

    def frame(self, offset: int) -> str:
        """Return the part of a site for the instruction at this offset."""
        found = self._frames.get(offset)
        if found is None:
            # The compiler duplicates `finally` blocks, so the offset itself would be too exact.
            position = next(islice(self._code.co_positions(), offset // 2, None))
            found = self._frames[offset] = self.layout + self._position_part(position)
        return found

    @functools.cached_property
    def positions(self) -> frozenset[str]:
        """What can follow its `layout` in a site. This depends on the source, not on bytecode."""
        return frozenset(map(self._position_part, set(self._code.co_positions())))

    def _position_part(self, position: tuple[int | None, ...]) -> str:
        line, _, *columns = position
        where = f"{(line or 0) - self._code.co_firstlineno}{columns}"
        return digest(where, _FRAME_CHARS - _CODE_CHARS)


_codes: dict[int, Code] = {}


def code_of(code: CodeType, names: Mapping[str, Any]) -> Code:
    """Return the digests of a code object whose globals are `names`."""
    try:
        return _codes[id(code)]
    except KeyError:
        if len(_codes) >= _MAX_CACHED:
            _codes.clear()
        found = _codes[id(code)] = Code(code, str(names.get("__name__", "")))
        return found


def _assigned_after(code: CodeType, offset: int) -> str:
    """Return the variable that the statement around an instruction assigns, or ""."""
    every = list(dis.get_instructions(code))
    lines = [one.positions.lineno or 0 if one.positions else 0 for one in every]
    start = max((at for at, one in enumerate(every) if one.offset <= offset), default=0)
    for one, line in zip(every[start:], lines[start:], strict=True):
        if one.opname.startswith(("STORE_FAST", "STORE_DEREF")):
            name = one.argval if isinstance(one.argval, str) else one.argval[0]
            return str(name) if line <= lines[start] else ""
    return ""


def _behavior(code: CodeType) -> str:
    constants = [_constant(one) for one in code.co_consts]
    return digest(f"{code.co_code!r}{code.co_names}{code.co_freevars}{constants}", _CODE_CHARS)


@functools.lru_cache(_MAX_CACHED)
def _shape(code: CodeType) -> str:
    constants = [_shape(one) if type(one) is CodeType else _constant(one) for one in code.co_consts]
    return digest(f"{code.co_code!r}{code.co_names}{constants}", _CODE_CHARS)


def is_same_lambda(place: str, other: str) -> bool:
    """Return whether only one reading connects two marks of `Code.place_of`: the lambdas have the
    same shape, or all lambdas around them do."""
    has_same_shape = place[_CODE_CHARS:] == other[_CODE_CHARS:] != ""
    return has_same_shape or place[:_CODE_CHARS] == other[:_CODE_CHARS]


def _constant(value: object) -> str:
    if isinstance(value, CodeType):
        return _behavior(value)
    return repr(sorted(map(repr, value)) if isinstance(value, frozenset) else value)


def call_site() -> tuple[str, list[Code]]:
    """Return the site of the current call, and the user's functions on the stack."""
    frame: FrameType | None = sys._getframe(3)  # the frames up to there are those of `origin`
    site = ""
    codes: list[Code] = []
    while frame is not None:
        code = _codes.get(id(frame.f_code)) or code_of(frame.f_code, frame.f_globals)
        if code.is_entry_point:
            break
        if not code.is_library:
            site = code.frame(frame.f_lasti) + site
            codes.append(code)
        frame = frame.f_back
    if len(codes) > _MAX_FRAMES:
        kept = (_MAX_FRAMES - 1) * _FRAME_CHARS
        site = site[:kept] + digest(site[kept:], _FRAME_CHARS)
    return site, codes


def branch_hint(parent: str, scalars: str, objects: str) -> str:
    """Return the hint of a branch. Its `stable_part` does not depend on objects, whose state may
    differ from one run to the next."""
    return digest(f"{stable_part(parent)}{scalars}", _CODE_CHARS) + digest(f"{parent}{objects}")


def stable_part(branch: str) -> str:
    """Return the part of a branch's hint that depends on its text and number arguments only."""
    return branch[:_CODE_CHARS]


def outermost_code(site: str) -> str:
    """Return the `layout` of the outermost function of a site."""
    return site[:_CODE_CHARS]


def frames_of(site: str) -> list[tuple[str, str]]:
    """Return the `layout` of each function of a site, with one of its `positions`."""
    frames = (site[at : at + _FRAME_CHARS] for at in range(0, len(site), _FRAME_CHARS))
    return [(one[:_CODE_CHARS], one[_CODE_CHARS:]) for one in frames]


def differ_in_unchanged_code(site: str, other: str) -> bool:
    """Return whether two sites part at different lines of the same, unchanged function."""
    for at in range(0, min(len(site), len(other)), _FRAME_CHARS):
        if site[at : at + _FRAME_CHARS] != other[at : at + _FRAME_CHARS]:
            return site[at : at + _CODE_CHARS] == other[at : at + _CODE_CHARS]
    return False


def takes_another_path(recorded: str, site: str) -> bool:
    """Return whether the innermost function of a site is unchanged, and once made the recorded call
    from another line. A call from that site was not added by an edit."""
    return differ_in_unchanged_code(recorded, site) and recorded.startswith(site[:-_FRAME_CHARS])


class Describer:
    """Describes values in one run of a handler. A mutable object keeps the description that it had
    when it was first seen, so a hint tells objects apart, but never two states of one object."""

    def __init__(self) -> None:
        self._seen: dict[int, tuple[object, str]] = {}

    def function(self, function: Callable[..., Any], args: Iterable[object]) -> tuple[str, str]:
        """Return the hints `function` and `state` of a call."""
        if type(function) is FunctionType and not (function.__closure__ or function.__kwdefaults__):
            code = code_of(function.__code__, function.__globals__)
            if (defaults := code.describe_defaults(function.__defaults__)) is not None:
                return code.behavior, _state(tuple(map(type, args)), defaults)
        while isinstance(function, functools.partial):
            function = function.func
        bound: list[object] = []
        if isinstance(function, MethodType):
            bound.append(function.__self__)
            function = function.__func__
        behavior = ""
        if isinstance(function, FunctionType):
            code = code_of(function.__code__, function.__globals__)
            behavior = code.behavior
            if function.__closure__ or function.__defaults__ or function.__kwdefaults__:
                bound += _captured(function, code)
        else:
            bound.append(getattr(function, "__self__", function))
        return behavior, _state(tuple(map(type, args)), self.values(bound) if bound else "")

    def values(self, values: Iterable[object]) -> str:
        """Return a text of bounded size that depends on the values, and not on the process."""
        return ",".join([self._value(one) for one in islice(values, _MAX_ITEMS)])

    def _value(self, value: object) -> str:
        if type(value) in _PLAIN:
            return _describe(value, 0)
        known = self._seen.get(id(value))
        if known is None:
            if len(self._seen) >= _MAX_CACHED:
                self._seen.clear()
            try:
                text = digest(_describe(value, 2))
            except Exception:  # another thread changes it, or it is a proxy that refuses
                text = type(value).__name__
            known = self._seen[id(value)] = value, text
        return known[1]


@functools.lru_cache(256)
def _state(argument_types: tuple[type, ...], bound: str) -> str:
    return digest(f"{[one.__name__ for one in argument_types]}{bound}")


def _captured(function: FunctionType, code: Code) -> list[object]:
    found = [*(function.__defaults__ or ()), *(function.__kwdefaults__ or {}).values()]
    for at in code.read_only_cells:
        try:
            found.append((function.__closure__ or ())[at].cell_contents)
        except ValueError:
            found.append(None)  # not assigned yet
    return found


def _describe(value: Any, depth: int) -> str:
    if isinstance(value, str | bytes):
        value = portable(value) if isinstance(value, str) else value
        return f"{len(value)}{value[:_MAX_TEXT]!r}{value[_MAX_TEXT:][-_MAX_TEXT:]!r}"
    if value is None or isinstance(value, SCALARS):
        return hex(value) if type(value) is int else portable(str(value))
    if isinstance(value, type | FunctionType | ModuleType):
        return value.__name__
    name = type(value).__name__
    if not depth or f"{type(value).__module__}.".startswith(_LIBRARIES):
        return name
    if isinstance(value, set | frozenset):
        small = value if len(value) <= _MAX_ITEMS else ()
        return f"{name}{sorted(_describe(one, 0) for one in small)}"
    parts = islice(_parts(value), 2 * _MAX_ITEMS)
    # What is not plain data is usually shared, such as a connection, and changes all the time.
    return f"{name}{[_describe(one, depth - 1 if _is_data(one) else 0) for one in parts]}"


def _parts(value: Any) -> Iterable[object]:
    if isinstance(value, list | tuple):
        return value
    if isinstance(value, dict):
        return (part for pair in value.items() for part in pair)
    slots = (
        getattr(value, name, None)
        for name, one in vars(type(value)).items()
        if type(one) is MemberDescriptorType
    )
    return getattr(value, "__dict__", {}).values() or slots


def _is_data(value: object) -> bool:
    is_container = isinstance(value, list | tuple | dict | pydantic.BaseModel)
    return is_container or dataclasses.is_dataclass(value)
