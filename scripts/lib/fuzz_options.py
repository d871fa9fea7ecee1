"""The fuzz targets for cron expressions, and for the options that task types read from payloads."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice, pairwise
from typing import Final

from coord.common.cron import CronError, calendar_of, check_cron, normal_form
from coord.core.base.bounds import validate_name
from coord.core.base.limits import LIMITS
from coord.core.tasks.computed import AFFINITY, CONCURRENCY, DELAY, FAIRNESS
from coord.core.tasks.declared.arguments import parse_payload, read_payload
from coord.core.tasks.declared.records import ArgumentOption, ArgumentStep, Binding, Parameter

_NOW_MS: Final = 1_792_888_200_000  # half an hour before Europe's clocks go back
_A: Final = ArgumentStep(("a",))
_OPTIONS: Final = (
    ArgumentOption(CONCURRENCY, (_A,), is_uuid=True),
    ArgumentOption(DELAY, (_A,)),
    ArgumentOption(FAIRNESS, (_A, ArgumentStep(("id", "0.id"), "none")), spellings=(("1", "x"),)),
    ArgumentOption(AFFINITY, (_A, ArgumentStep(("0",)), ArgumentStep(("1", "id")))),
)
_SIGNATURES: Final = (
    (Parameter("a"),),
    (Parameter("a", required=True),),
    (Parameter("a"), Parameter("b")),
    (Parameter("a", required=True), Parameter("b", required=True)),
    (Parameter("a", required=True, list_depth=2), Parameter("b")),
    (Parameter("b"), Parameter("a", required=True, keyword_only=True)),
)


def run_cron(data: bytes) -> None:
    """Check `EXPRESSION|ZONE`. If it is accepted, it must yield increasing due times."""
    cron, _, zone = data.decode(errors="ignore").partition("|")
    try:
        check_cron(cron, zone, _NOW_MS)
    except CronError:
        return
    normal_form(cron, zone, 0)
    times = list(islice(calendar_of(cron, zone, 0).after(_NOW_MS), 4))
    assert times
    assert all(earlier < later for earlier, later in pairwise([_NOW_MS, *times])), times


def cron_seeds() -> Iterator[bytes]:
    """Yield each form of term, in zones with ordinary and unusual clock changes."""
    for cron in (
        *("@daily", "*/15 * * * *", "30 2 L * *", "0 0 LW JAN-MAR *", "0 9 * * 5L"),
        *("1,2 3-9/2 * * SAT-SUN", "0 0 29 2 1#2", "\u0663 * * * *"),
    ):
        for zone in ("", "|Europe/Berlin", "|Australia/Lord_Howe"):
            yield (cron + zone).encode()


def run_payload(data: bytes) -> None:
    """Read a payload as the state machine does. Nothing may raise, and every result is valid."""
    parsed = parse_payload(data)
    for parameters in _SIGNATURES:
        found = read_payload(Binding(parameters, _OPTIONS), parsed)
        assert 0 <= int(found.pop(DELAY, 0)) <= LIMITS.max_duration_ms
        for text in found.values():
            assert validate_name("key", text, empty_allowed=True) is None, ascii(text)


def payload_seeds() -> Iterator[bytes]:
    """Yield each kind of value as the whole payload, by position and by name."""
    yield b""
    for value in (
        *(b"null", b"12", b"1.5e308", b"NaN", b'"P1Y2DT3H4M5.5S"', rb'"\ud83d\ude00\u0041"'),
        *(b'"urn:uuid:12345678-1234-1234-1234-123456789ABC"', b'{"id":1}', b'[{"id":"x"}]'),
        *(b"[[1,2]]", b"[" * 99 + rb'"[\"\\"' + b"]" * 99),
    ):
        yield from (value, b"[%b,1]" % value, b'{"a":%b,"b":1}' % value)
