"""The SDK's changes to classes and objects that it does not own. Each is made on first use.

docs/reference/process-changes.md lists them for users."""

from __future__ import annotations

import functools
import inspect
import sys
import threading
import weakref
from collections.abc import Callable
from concurrent.futures import Future
from importlib.machinery import ModuleSpec, PathFinder
from types import FrameType, ModuleType
from typing import Any, Final

from agentnode.interpreter.functions import captured_names, cells_of
from agentnode.interpreter.internals import private
from agentnode.interpreter.stack import frames_from, module_of, site_of

_WAITING: Final = (Future.__module__, "queue")
# httpx calls this for each request on the wire. A wrapper around the public `send` would change how
# the `openai` client reads all responses, even outside handlers.
_SEND: Final = "_send_single_request"
_OTHER_CLIENTS: Final = {
    "urllib3": ("HTTPConnectionPool", "urlopen"),  # boto3 and requests use it
    "aiohttp": ("ClientSession", "_request"),
}

_Wrap = Callable[[Any], Any]
_wrapped: Final[set[tuple[type, str, str]]] = set()
_wrapping: Final = threading.Lock()
_watched: Final = threading.local()


def _wrap_once(kind: type, name: str, wrap: _Wrap) -> None:
    if (key := (kind, name, wrap.__qualname__)) in _wrapped:
        return
    with _wrapping:
        original = getattr(kind, name)
        applied = getattr(original, "wrapped_by_agentnode", ())  # a subclass inherits these
        if wrap.__qualname__ not in applied:
            wrapper = functools.wraps(original)(wrap(original))
            if inspect.iscoroutinefunction(original):  # `mock.patch` then makes an AsyncMock
                inspect.markcoroutinefunction(wrapper)
            vars(wrapper)["wrapped_by_agentnode"] = (*applied, wrap.__qualname__)
            setattr(kind, name, wrapper)
        _wrapped.add(key)


def wrap_http_clients(blocking: _Wrap, asynchronous: _Wrap) -> None:
    """Wrap the method that sends one request in `httpx` and `httpx2`, if they are loaded."""
    for library in map(sys.modules.get, ("httpx", "httpx2")):
        for name, wrap in ("Client", blocking), ("AsyncClient", asynchronous):
            kind = getattr(library, name, None)
            if isinstance(kind, type) and hasattr(kind, _SEND):  # a test may have replaced it
                _wrap_once(kind, _SEND, wrap)


def wrap_all_http_clients(wrap: _Wrap) -> None:
    """Wrap `urllib3` and `aiohttp` too, and any of the four libraries that is imported later."""
    _watch_imports(wrap)
    wrap_http_clients(wrap, wrap)
    for library, (name, method) in _OTHER_CLIENTS.items():
        kind = getattr(sys.modules.get(library), name, None)
        if isinstance(kind, type) and hasattr(kind, method):
            _wrap_once(kind, method, wrap)


@functools.cache
def _watch_imports(wrap: _Wrap) -> None:
    def load(execute: Callable[[ModuleType], None], module: ModuleType) -> None:
        execute(module)
        wrap_all_http_clients(wrap)

    class Finder:
        def find_spec(self, name: str, path: Any = None, target: Any = None) -> ModuleSpec | None:
            is_watched = name in ("httpx", "httpx2", *_OTHER_CLIENTS)
            spec = PathFinder.find_spec(name, path, target) if is_watched else None
            if spec and spec.loader:
                wrap_methods(spec.loader, exec_module=load)
            return spec

    if PathFinder in sys.meta_path:  # other finders keep their precedence
        sys.meta_path.insert(sys.meta_path.index(PathFinder), Finder())


def is_wrapped_http_client(client: object) -> bool:
    """Return whether the requests of a client pass through such a wrapper."""
    return hasattr(private(client, _SEND), "wrapped_by_agentnode")


def sign_again(request: Any) -> Any:
    """Renew the AWS signature of the request that a client of `anthropic` or `openai` is sending,
    because it expires after five minutes. An async client returns an awaitable."""
    for frame in frames_from(sys._getframe(1)) if "x-amz-date" in request.headers else ():
        if module_of(frame).endswith("._base_client") and frame.f_locals.get("request") is request:
            sign = private(frame.f_locals["self"], "_prepare_request")
            return sign and sign(request)
    return None


def watch_timeouts(on_timeout: Callable[[str, str], None]) -> None:
    """Until the next call in this thread, call the method `on_timeout` whenever its wait for a
    future or a queue expires. It gets the waiting module and line, and may raise an exception.

    Futures and queues keep no trace of an expired wait, but they all use `Condition.wait`."""
    _wrap_once(threading.Condition, "wait", _reporting_timeouts)
    _watched.on_timeout = weakref.WeakMethod(on_timeout)  # the thread outlives its object


def _reporting_timeouts(original: Callable[..., bool]) -> Callable[..., bool]:
    def wait(self: threading.Condition, timeout: float | None = None) -> bool:
        is_notified = original(self, timeout)
        if not is_notified and hasattr(_watched, "on_timeout"):
            on_timeout, frame = _watched.on_timeout(), _waiter_of(sys._getframe(1))
            if on_timeout is not None and frame is not None:
                on_timeout(module_of(frame), site_of(frame))
        return is_notified

    return wait


def _waiter_of(frame: FrameType | None) -> FrameType | None:
    """Return the caller of a future or a queue. An event alone is a way to sleep."""
    is_waiting = False
    while frame and (module := module_of(frame)) in ("threading", *_WAITING):
        is_waiting |= module in _WAITING
        frame = frame.f_back
    return frame if is_waiting else None


class WatchedFuture(Future[Any]):
    """Knows whether any code has asked how its job ended. `result`, `exception` and the
    functions that wait for an exception all read `_exception`."""

    is_read = False

    @property
    def _exception(self) -> BaseException | None:
        self.is_read = True
        found: BaseException | None = vars(self)["_exception"]
        return found

    @_exception.setter
    def _exception(self, error: BaseException | None) -> None:
        vars(self)["_exception"] = error


def future_of(job: FrameType | None) -> WatchedFuture | None:
    """Return the future of the running job with this outermost frame, and watch it from now on.
    Return None unless a `ThreadPoolExecutor` runs the job."""
    callers = frames_from(job.f_back if isinstance(job, FrameType) else None)
    item = next((one for one in callers if one.f_code.co_qualname == "_WorkItem.run"), None)
    future = item and private(item.f_locals.get("self"), "future")
    if type(future) is Future:
        future.__class__ = WatchedFuture
    return future if isinstance(future, WatchedFuture) else None


def wrap_default_factory(kind: type, field: str, factory: object, wrapper: type) -> Any:
    """Wrap the factory of a dataclass's field, which `__init__` keeps in its closure, unless it is
    already wrapped. Return the instance of `wrapper`, or None if no `__init__` has the factory."""
    found = None
    for init in (vars(base).get("__init__") for base in kind.__mro__):
        cells = dict(zip(captured_names(init), cells_of(init), strict=False))
        if cell := cells.get(f"__dataclass_dflt_{field}__"):
            if cell.cell_contents is factory:
                cell.cell_contents = wrapper(factory)
            if found is None and isinstance(cell.cell_contents, wrapper):
                found = cell.cell_contents
    return found


def watch_thread_starts(on_start: Callable[[threading.Thread], None]) -> None:
    """Call a function before any thread starts. A process can have one such function. An audit hook
    would miss the threads of gevent."""

    def reporting(original: Callable[..., None]) -> Callable[..., None]:
        def start(self: threading.Thread) -> None:
            on_start(self)
            original(self)

        return start

    _wrap_once(threading.Thread, "start", reporting)


def wrap_methods(target: object, **wrappers: Callable[..., Any]) -> Callable[[], None]:
    """Wrap methods of one object, and return a function that undoes it. Each wrapper gets the
    original method as its first argument."""
    before = dict(vars(target))
    own = {name: functools.partial(one, getattr(target, name)) for name, one in wrappers.items()}
    vars(target).update(own)

    def undo() -> None:
        for name, wrapper in own.items():
            if vars(target).get(name) is wrapper:
                delattr(target, name)
                if name in before:
                    setattr(target, name, before[name])

    return undo
