"""Handlers that start threads, on a `LocalCluster`."""

import contextlib


@contextlib.contextmanager
def clock_held(cluster):
    """Keep virtual time from passing while one of the handler's threads waits in a context call.

    The cluster counts only one thread for a handler. Without this, the clock would race ahead of
    the others whenever the machine is slow to run them."""
    time = cluster._time
    time._loop.call_soon_threadsafe(time.thread_works)
    try:
        yield
    finally:
        time._loop.call_soon_threadsafe(time.thread_rests)
