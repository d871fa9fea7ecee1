"""Runs a search from the command line."""

from __future__ import annotations

import asyncio
import gc
import logging
import sys
import warnings
from collections.abc import Coroutine
from typing import Any, NoReturn

import structlog

from tests.edit_search.oracle.library import remove_files


def run_quietly(search: Coroutine[Any, Any, bool]) -> NoReturn:
    """Exit with status 1 if the search returns True, which means that it has found a fault."""
    structlog.configure(wrapper_class=structlog.make_filtering_bound_logger(logging.CRITICAL))
    logging.getLogger("asyncio").setLevel(logging.CRITICAL)
    warnings.simplefilter("ignore")  # edits leave coroutines unawaited
    gc.freeze()
    gc.set_threshold(50_000)
    try:
        sys.exit(asyncio.run(search))
    finally:
        remove_files()
