"""Observes the requests that model clients send through `httpx` and `httpx2`.

A framework does not reveal the client behind a model, and a client repeats requests by itself, so
the only place that sees every request is the HTTP library. Its clients get one wrapper, which
passes a request on untouched unless the calling context has an `observer`."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import aclosing, closing, nullcontext
from contextvars import ContextVar
from http import HTTPStatus
from typing import Any

from agentnode import Overloaded
from agentnode.handler.current import checking_requests
from agentnode.interpreter.patches import is_wrapped_http_client, wrap_http_clients
from coord.integrations.model_calls import admission, errors
from coord.integrations.model_calls.exchange import Exchange
from coord.integrations.model_calls.prompts import Prompt, read_prompt
from coord.integrations.model_calls.replies import Reply
from coord.integrations.model_calls.resending import Sending
from coord.integrations.model_calls.stream_options import Asks, StreamOptions
from coord.integrations.model_calls.unlisted import UnlistedRequest

observer: ContextVar[Callable[[Prompt | None, str, Any], Observation | None] | None] = ContextVar(
    "model_observer", default=None
)
"""Is called before each POST request is sent, with its prompt if it is a known kind of model call,
its URL, and the request itself."""


def install() -> None:
    """Wrap the clients of the libraries that are loaded."""
    wrap_http_clients(_blocking, _asynchronous)


def is_observable(client: object) -> bool:
    """Return whether the requests of this HTTP client pass through the wrapper."""
    install()
    return is_wrapped_http_client(client)


def _blocking(send: Any) -> Any:
    def observed(client: Any, seen: Observation, options: StreamOptions) -> Any:
        token = observer.set(None)  # a transport may itself use a client
        try:
            response = send(client, seen.request)
        except BaseException as error:
            seen.failed(error)
            raise
        finally:
            observer.reset(token)
        seen.answered(response, is_async=False)
        if response.status_code in errors.OUTAGE_STATUSES:
            response.read()
            _stop_futile_retries(response)
        elif options.may_have_caused(response):
            response.read()
        return response

    def wrapper(client: Any, request: Any) -> Any:
        sending, options = Sending(request), StreamOptions()
        while (seen := _observe(request, options)) is not None:
            with sending.once():
                sending.response = observed(client, seen, options)
            if not (options.repeats_after(sending.response) or sending.repeats_blocking()):
                return sending.result()
        with errors.no_model_call() if _is_watched_read(request) else nullcontext():
            return send(client, request)

    return checking_requests(admission.blocking(wrapper))


def _asynchronous(send: Any) -> Any:
    async def observed(client: Any, seen: Observation, options: StreamOptions) -> Any:
        outer = observer.get()
        observer.set(None)  # a transport may itself use a client
        try:
            response = await send(client, seen.request)
        except BaseException as error:
            seen.failed(error)
            if not isinstance(error, GeneratorExit):  # which arrives in another context
                observer.set(outer)
            raise
        observer.set(outer)
        seen.answered(response, is_async=True)
        if response.status_code in errors.OUTAGE_STATUSES:
            await response.aread()
            _stop_futile_retries(response)
        elif options.may_have_caused(response):
            await response.aread()
        return response

    async def wrapper(client: Any, request: Any) -> Any:
        sending, options = Sending(request), StreamOptions()
        while (seen := _observe(request, options)) is not None:
            with sending.once():
                sending.response = await observed(client, seen, options)
            if not (options.repeats_after(sending.response) or await sending.repeats()):
                return sending.result()
        with errors.no_model_call() if _is_watched_read(request) else nullcontext():
            return await send(client, request)

    return checking_requests(admission.asynchronous(wrapper))


def _is_watched_read(request: Any) -> bool:
    """Return whether a request inside a watch only reads, as the poll of a batch does."""
    return observer.get() is not None and request.method == "GET"


def _observe(request: Any, options: StreamOptions) -> Observation | None:
    begin = observer.get()
    if begin is None or request.method != "POST":
        return None
    url = request.url
    prompt, body = read_prompt(request) or (None, {})
    seen = begin(prompt, f"{url.scheme}://{url.host}{url.path}", request)
    if seen is not None:
        seen.prepare(request, body, options)
    return seen


def _stop_futile_retries(response: Any) -> None:
    if errors.TOO_LARGE.encode() in response.content:
        response.headers["x-should-retry"] = "false"


class Observation:
    """Feeds the response of one request to its exchange, while the client reads it."""

    def __init__(
        self, exchange: Exchange | UnlistedRequest, asks: Asks, *, raises_overloads: bool
    ) -> None:
        self.request: Any = None
        self._exchange = exchange
        self._asks, self._raises_overloads = asks, raises_overloads
        self._hides_usage = self._wants_stream = False

    def prepare(self, request: Any, body: dict[str, Any], options: StreamOptions) -> None:
        """Choose the request to send."""
        admission.note_exchange(request, self._exchange)
        self.request = options.apply(request, body, self._asks)
        self._wants_stream, self._hides_usage = body.get("stream") is True, options.hides_usage

    def failed(self, error: BaseException) -> None:
        """End a request that got no response."""
        if errors.is_rejection(error):
            self._exchange.reject()
        else:
            self._exchange.settle()

    def answered(self, response: Any, *, is_async: bool) -> None:
        """Take a response whose body may be yet to arrive."""
        if response.status_code >= errors.FIRST_ERROR_STATUS:
            self._exchange.reject()
            return
        if response.status_code >= HTTPStatus.MULTIPLE_CHOICES:  # the next request counts
            self._exchange.withdraw()
            return
        form = response.headers.get("content-type", "")
        is_stream = "text/event-stream" in form or (self._wants_stream and "json" not in form)
        self._reply = Reply(is_stream=is_stream, hides_usage=self._hides_usage)
        if served := response.headers.get("x-gemini-service-tier"):
            self._reply.summary["service_tier"] = served
        if response.is_closed and not is_stream:  # a transport has read it
            self._feed(response.content)
            self._finish()
        elif is_async:
            self._follow_async(response)
        else:
            self._follow(response)

    def _follow(self, response: Any) -> None:
        read, close = response.iter_bytes, response.close

        def iter_bytes(*args: Any, **kwargs: Any) -> Iterator[bytes]:
            self._begin_reading(response, "iter_bytes")
            try:
                with closing(read(*args, **kwargs)) as chunks:
                    for chunk in chunks:
                        if passed := self._feed(chunk):
                            self._exchange.is_reading = False
                            yield passed
                            self._exchange.is_reading = True
                if rest := self._finish():
                    yield rest
            finally:
                self._stop(response, "close")

        def closed() -> None:
            if not self._exchange.is_reading:
                self._stop(response, "close")
            close()

        response.iter_bytes, response.close = iter_bytes, closed

    def _follow_async(self, response: Any) -> None:
        read, close = response.aiter_bytes, response.aclose

        async def aiter_bytes(*args: Any, **kwargs: Any) -> AsyncIterator[bytes]:
            self._begin_reading(response, "aiter_bytes")
            try:
                async with aclosing(read(*args, **kwargs)) as chunks:
                    async for chunk in chunks:
                        if passed := self._feed(chunk):
                            self._exchange.is_reading = False
                            yield passed
                            self._exchange.is_reading = True
                if rest := self._finish():
                    yield rest
            finally:
                self._stop(response, "aclose")

        async def closed() -> None:
            if not self._exchange.is_reading:
                self._stop(response, "aclose")
            await close()

        response.aiter_bytes, response.aclose = aiter_bytes, closed

    def _begin_reading(self, response: Any, reader: str) -> None:
        """While it reads, the library closes the response itself, before the last bytes are fed."""
        vars(response).pop(reader, None)
        self._exchange.is_reading = True

    def _feed(self, data: bytes) -> bytes:
        reply = self._exchange.reply = self._reply
        data = reply.feed(data)
        if reply.has_ended:
            self._exchange.settle()
            if self._raises_overloads and reply.is_stream and errors.is_overload_event(reply.error):
                raise Overloaded(f"the model's stream ended with an error: {reply.error}")
        return data

    def _finish(self) -> bytes:
        self._exchange.reply = self._reply
        rest = self._reply.finish()
        self._exchange.settle()
        return rest

    def _stop(self, response: Any, closer: str) -> None:
        vars(response).pop(closer, None)
        self._exchange.settle()
