"""The identity of a durable call.

`agentnode.replay.strict.identity` gives each call its final identity. In a legacy journal, it stays
as this module computes it: the call's key, or else the enclosing step, the name of the function and
a hash of the arguments."""

from __future__ import annotations

import asyncio
import functools
import hashlib
import inspect
from collections.abc import Callable, Mapping, Sequence
from enum import StrEnum
from types import FunctionType, MethodType
from typing import Any, Final, NamedTuple

from agentnode.base.mistakes import missing_function, not_a_function
from agentnode.base.outcome import text_of
from agentnode.base.values import encode
from agentnode.errors import PermanentError, SideEffectNotDoneError
from agentnode.interpreter.functions import mocked, parameters_of
from agentnode.replay.journal.argument_hashes import (
    ENCODERS,
    Fields,
    GeneratedFieldError,
    all_fields,
    generated_fields,
    given_fields,
    in_hexadecimal,
    unless_generated,
    without_defaults,
)
from agentnode.replay.journal.lease_paths import portable
from agentnode.replay.journal.outcomes import (
    decode_outcome,
    encode_outcome,
    refusal,
    require_schema,
    return_type,
    round_trip,
)
from coord.client.serializer.annotations import signature_of
from coord.client.serializer.plain import plain_json
from coord.client.serializer.shapes import Exact

MAX_KEY_BYTES: Final = 1_024
CHILD: Final = "child "  # begins the name of the step that identifies a child
APPROVAL: Final = "approve "  # begins the name of a request for approval
LOCK: Final = "lock "  # begins the name of a request for a lock
_FOLLOW_UPS: Final = ("$task:", "$workflow:", "$reply", "$board:", "$approval:", "$lock:")
_CONTEXT_CLASS: Final = "<class 'agentnode.handler.context."  # as the serializer's error names it
_UNCHANGED: Final = frozenset({str, int, bool})  # by a round trip through JSON
_NO_KEYWORDS: Final[Mapping[str, Any]] = {}


class Kind(StrEnum):
    """The kind of a call. Each kind has its own keys."""

    STEP = "step"
    EFFECT = "effect"
    WAIT = "wait"


class Call(NamedTuple):
    """A durable call. `named` is true if `identity` is a key that the user has chosen."""

    kind: Kind
    identity: str
    named: bool
    returns: Any = Any
    function: Callable[..., Any] | None = None
    args: Sequence[Any] = ()
    kwargs: Mapping[str, Any] = _NO_KEYWORDS
    internal: bool = False  # made by the SDK, so it does not appear in traces
    in_thread: bool = False  # it was written as `ctx.step(asyncio.to_thread, function, ...)`
    former: str = ""  # the identity under which an older journal may have it
    generated: Sequence[tuple[Any, str]] = ()  # the fields that `former` hashes, with their models
    target: str = ""  # see `arguments.target_mark`; of an atomic step with a key, its plain data
    perform: Callable[[Call], Any] | None = None  # of an atomic step: see `handler.atomic`
    duration_ms: int | None = None  # of the handler's own sleep
    data: Any = None  # see `agentnode.replay.strict.data`
    node: str = ""  # see `agentnode.replay.strict.nodes`
    retry: Any = None  # the policy of a step inside `ctx.retrying`
    repeatable: bool = False  # of an effect
    child: Any = None  # of the step that reads a child task's outcome: what runs that task

    @property
    def span_name(self) -> str:
        """The function's name, or the key if the function has no meaningful one."""
        function = self.function
        while isinstance(function, functools.partial):
            function = function.func
        name = name_of(function)
        is_own = str(getattr(function, "__module__", "")).startswith("agentnode.")
        return self.identity if self.named and (is_own or name == "<lambda>") else name

    def __str__(self) -> str:
        unhashed = self.named or (self.kind is Kind.WAIT and self.data is None)
        return f"{self.kind} {self.identity if unhashed else self.identity.rpartition(':')[0]!r}"

    def invoke(self) -> Any:
        """Call the function."""
        if self.perform is not None:
            return self.perform(self)
        assert self.function is not None
        return self.function(*self.args, **self.kwargs)

    def had_no_effect(self, error: Exception) -> bool:
        """Return whether an exception from the call proves that the function did nothing."""
        if isinstance(error, SideEffectNotDoneError):
            return True
        return type(error) is TypeError and _rejects(self.function, self.args, self.kwargs)

    def encode(self, value: object) -> bytes:
        """Return an outcome as it is stored. Raises PermanentError if it cannot be stored."""
        return encode_outcome(value, self.returns, self.identity)

    def round_trip(self, value: object, exact: Exact | None = None) -> tuple[bytes, Any]:
        """Return an outcome as it is stored, and as every run will see it, or `MISMATCH`."""
        kind = type(value)
        if kind in _UNCHANGED and (self.returns is Any or self.returns is kind):
            return encode(value, repr(self.identity), plain_json), value
        return round_trip(self, value, exact)

    def decode(self, data: bytes) -> Any:
        """Return a stored outcome as the declared type. Raises PermanentError if it does not
        fit."""
        return decode_outcome(data, self.returns, self.identity)


def _rejects(function: Any, args: Sequence[Any], kwargs: Mapping[str, Any]) -> bool:
    """Return whether Python refuses these arguments before any code of the function runs."""
    if type(function) is functools.partial:
        return _rejects(function.func, (*function.args, *args), {**function.keywords, **kwargs})
    if inspect.ismethod(function):
        return _rejects(function.__func__, (function.__self__, *args), kwargs)
    if not inspect.isfunction(function) or hasattr(function, "__signature__"):
        return False
    try:
        signature_of(function, follow_wrapped=False).bind(*args, **kwargs)
    except TypeError:
        return True
    return False


def name_of(function: object) -> str:
    """Return the name of a step's function."""
    if type(function) is FunctionType and function.__name__:
        return function.__name__
    while isinstance(function, functools.partial):
        function = function.func
    if type(function) is not MethodType:
        function = mocked(function) or function  # whose own name may be another mock
    return str(getattr(function, "__name__", None) or type(function).__name__)


def step_of(
    function: Callable[..., Any] | None,
    args: Sequence[Any] = (),
    kwargs: Mapping[str, Any] = _NO_KEYWORDS,
    key: str | None = None,
    scope: str = "",
) -> Call:
    """Return the call of a step inside `scope`. Raises PermanentError if it cannot be recorded."""
    if function is None:
        function = missing_function
    elif not callable(function):
        raise not_a_function("step", function)
    in_thread = function is asyncio.to_thread and key is None and bool(args) and callable(args[0])
    if in_thread:
        function, args = args[0], args[1:]
    former = ""
    generated: Sequence[tuple[Any, str]] = ()
    if key is not None:
        name = identity = check_key(key)
    else:
        context = [{"keywords": kwargs, "inside": scope}] if kwargs or scope else []
        try:
            name, identity, former = _identity(function, args, context, unless_generated)
        except GeneratedFieldError:
            name, identity, former = _identity(function, args, context, given_fields)
            former = former or _identity(function, args, context, without_defaults)[1]
            generated = generated_fields([args, kwargs])
    returns, named = return_type(function, name, args, kwargs, True), key is not None
    return Call(
        Kind.STEP,
        identity,
        named,
        returns,
        function,
        args,
        kwargs,
        False,
        in_thread,
        former,
        generated,
    )


def effect_of(
    act: Callable[..., Any] | str | None,
    args: Sequence[Any],
    kwargs: Mapping[str, Any],
    key: str | None,
    repeatable: bool = False,
    is_spared: bool = False,
) -> Call:
    """Return the call of an effect from the arguments of `once`: a function with its arguments and
    a key, or a name and a function without arguments."""
    if act is None or isinstance(act, str):
        rest = dict(kwargs)
        name = rest.pop("name", None) if act is None else act
        functions = [*args, rest.pop("act")] if "act" in rest else args
        if key is not None and not functions:  # the function has returned None or a string
            raise not_a_function("once", act, ", key=...")
        if not isinstance(name, str) or key is not None or rest or len(functions) != 1:
            raise TypeError("once takes (name, function) or (function, *arguments, key=...)")
        if not callable(functions[0]):
            raise not_a_function("once", functions[0], ", key=...")
        return Call(Kind.EFFECT, check_key(name), True, Any, functions[0], repeatable=repeatable)
    if not callable(act):
        raise not_a_function("once", act, ", key=...")
    if key is None:
        raise TypeError(
            "once needs a key that distinguishes this effect from the task's other effects: "
            f"write ctx.once({name_of(act)}, ..., key={name_of(act)!r})"
        )
    returns = require_schema(return_type(act, key, args, kwargs, is_spared), key)
    if not is_spared:
        _refuse_shadowing(act, args, ("key", "repeatable") if repeatable else ("key",))
    return Call(
        Kind.EFFECT, check_key(key), True, returns, act, args, kwargs, repeatable=repeatable
    )


def _refuse_shadowing(act: Any, args: Sequence[Any], options: Sequence[str]) -> None:
    """Raise if an option of `once` names a parameter that the call leaves unbound."""
    if act is asyncio.to_thread and args:
        act, *args = args
    names, bound = parameters_of(act, keyword_only=True), len(args) + (type(act) is MethodType)
    for option in options:
        if option in names and option not in parameters_of(act)[:bound]:
            name = name_of(act)
            raise refusal(
                f"{option}= is an option of ctx.once, so the parameter `{option}` of {name} does"
                " not get it. To pass it on, write"
                f" ctx.once(functools.partial({name}, {option}=...), ...)"
            )


def wait_of(signals: Sequence[str], key: str | None) -> Call:
    """Return the call of a wait for these signals, or of a sleep if there are none."""
    if key is not None:
        return Call(Kind.WAIT, check_key(key), True, args=signals)
    return Call(Kind.WAIT, "|".join(signals) or "sleep", False, args=signals)


def is_decision(signals: Sequence[str]) -> bool:
    """Return whether a wait for these signals is the handler's own, and does not merely follow up
    on a child, a request, an approval, a lock or a board."""
    return any(not one.startswith(_FOLLOW_UPS) for one in signals)


def legacy_identities(call: Call) -> list[str]:
    """Return the identities under which an SDK without hints may have recorded an unnamed step. It
    ignored the enclosing step and hashed all fields, except those that were added since."""
    assert call.function is not None
    if call.kwargs:
        return []
    forms = (all_fields, without_defaults)
    found = []
    for fields in forms:
        try:
            found.append(_identity(call.function, call.args, [], fields)[1])
        except PermanentError:
            continue  # a default value is not plain data
    return list(dict.fromkeys(found))


def check_key(key: str) -> str:
    """Return a key as it is stored. Raises ValueError if it is invalid."""
    if not key or len(key.encode()) > MAX_KEY_BYTES:
        raise ValueError(f"a key must have 1 to {MAX_KEY_BYTES} bytes")
    return portable(key)


def _identity(
    function: Callable[..., Any], args: Sequence[Any], context: list[Any], fields: Fields
) -> tuple[str, str, str]:
    """Return the function's name, and the same with a hash of the arguments. The third value is
    what Python 3.11 gave instead, or ""."""
    parts = [args]
    while isinstance(function, functools.partial):
        parts += [function.args, function.keywords]  # type: ignore[list-item]
        function = function.func
    name = name_of(function)[:200]
    try:
        text = portable(ENCODERS[fields].encode(parts + context))
    except (TypeError, ValueError, RecursionError) as error:
        problem = text_of(error)
        remedy = "pass only plain data, or give the call a key that no other call of the task has"
        if _CONTEXT_CLASS in problem:
            remedy = "do not pass the context, and call agentnode.current_context() in the function"
        raise PermanentError(
            f"the arguments of {name!r} cannot identify the call ({problem}): {remedy}"
        ) from None
    former = ""
    if "::ffff:" in text:
        former = f"{name}:{hashlib.sha256(in_hexadecimal(text).encode()).hexdigest()[:16]}"
    return name, f"{name}:{hashlib.sha256(text.encode()).hexdigest()[:16]}", former
