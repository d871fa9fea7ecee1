"""Signals in the children that a handler forks, as `multiprocessing` does.

A forked child inherits the worker's signal handlers and its event loop's wake-up descriptor. It
would then ignore `terminate()`, and the worker would receive that signal in its place. So while a
worker runs, a forked child starts with the default handling, as a spawned child does."""

from __future__ import annotations

import os
import signal
import threading
from collections.abc import Iterator
from contextlib import contextmanager

_workers: list[object] = []
_forking = threading.local()  # `mask`: the signals that the thread had blocked before its fork


@contextmanager
def default_signals_in_forks() -> Iterator[None]:
    """Reset the signals that stop a worker in every child that is forked during the block."""
    _workers.append(token := object())
    try:
        yield
    finally:
        if token in _workers:  # not so in a forked child
            _workers.remove(token)


def _stop_signals() -> tuple[signal.Signals, ...]:
    return signal.SIGTERM, signal.SIGINT, signal.SIGUSR1


def _block() -> None:
    """Defer the signals, because the parent may send one before the child has reset them."""
    _forking.mask = signal.pthread_sigmask(signal.SIG_BLOCK, _stop_signals()) if _workers else None


def _unblock() -> None:
    if (mask := getattr(_forking, "mask", None)) is not None:
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)


def _reset() -> None:
    if getattr(_forking, "mask", None) is None:
        return
    _workers.clear()
    signal.set_wakeup_fd(-1)
    for number in _stop_signals():
        if callable(signal.getsignal(number)):
            is_interrupt = number == signal.SIGINT
            signal.signal(number, signal.default_int_handler if is_interrupt else signal.SIG_DFL)
    _unblock()


if hasattr(os, "register_at_fork"):  # Windows has no fork
    os.register_at_fork(before=_block, after_in_parent=_unblock, after_in_child=_reset)
