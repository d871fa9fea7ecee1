"""Bugs in `coord web`: who may call, what a repeat does, and where a stream resumes."""

from __future__ import annotations

from typing import Final

from scripts.lib.mutate.mutant import Mutant, mutant

MUTANTS: Final[tuple[Mutant, ...]] = (
    mutant(
        "web-serves-any-host",
        "coord/web/guard.py",
        "check_host(headers, self._settings)",
        "pass",
        "tests/web/test_guard.py::test_only_known_hosts_are_served",
    ),
    mutant(
        "web-serves-forms-of-other-sites",
        "coord/web/guard.py",
        'method == "GET" and ',
        "",
        "tests/web/test_guard.py::test_pages_of_other_origins_are_refused",
    ),
    mutant(
        "web-lends-its-certificate",
        "coord/web/clients.py",
        "if not token:",
        "if False:",
        "tests/web/test_credentials.py::test_the_identity_of_the_process_is_never_lent",
    ),
    mutant(
        "web-claims-in-its-own-session",
        "coord/web/api/calls.py",
        "if method.needs_session or header.ByteSize():",
        "if header.ByteSize():",
        "tests/web/test_calls.py::test_nothing_is_tied_to_the_session_of_the_process",
    ),
    mutant(
        "web-gives-a-batch-one-key",
        "coord/web/api/idempotency.py",
        'f"{key}#{index}" if index else key',
        "key",
        "tests/web/test_calls.py",
    ),
    mutant(
        "web-watch-repeats-its-last-event",
        "coord/web/etcd/streams.py",
        "max(create.start_revision, last + 1)",
        "max(create.start_revision, last)",
        "tests/web/test_etcd_gateway.py",
    ),
)
