"""The checker of topics: each flaw in a small history, and the workload on the real server."""

from __future__ import annotations

import pytest

from chaos.checkers.result import CheckBounds
from chaos.checkers.topics import ACK, FETCH, LAG, PUBLISH, READ, READ_ALL, check_topics
from chaos.histories.recorder import Recorder
from chaos.run.selftest import try_store
from coord.client import Client
from coord.testing import LocalCluster

A, B = [1, "a", "k"], [2, "b", "k"]
PUBLISHED = [(PUBLISH, ["a", "k"], 1), (PUBLISH, ["b", "k"], 2)]
FIRST = [(FETCH, None, [[*A, 1]]), (ACK, 1, None)]
SECOND = [(FETCH, None, [[*B, 1]]), (ACK, 2, None)]
END = [(LAG, True, 0), (READ_ALL, 1, [A, B])]
CONSUMED = [*PUBLISHED, *FIRST, *SECOND]


def check(made):
    """Check calls that follow one another: operation, argument, result, and outcome if not ok."""
    recorder = Recorder()
    for process, (f, asked, result, *outcome) in enumerate(made):
        recorder.record(process, "invoke", f, None, asked)
        recorder.record(process, outcome[0] if outcome else "ok", f, None, result)
    return check_topics(recorder.events, CheckBounds())


@pytest.mark.parametrize(
    "made",
    [
        CONSUMED,
        [(PUBLISH, ["b", "k"], None, "info"), PUBLISHED[0], *FIRST, *SECOND],
        [*CONSUMED, PUBLISHED[0], (PUBLISH, ["c", ""], None, "info")],
        [*PUBLISHED, FIRST[0], (ACK, 1, None, "info"), *SECOND],
        [*PUBLISHED, FIRST[0], (ACK, 1, 1, "info"), (FETCH, None, [[*A, 2]]), FIRST[1], *SECOND],
    ],
    ids=["plain", "late publish", "repeated publish", "ack took effect", "ack did not"],
)
def test_correct_histories_pass(made) -> None:
    assert check([*made, *END]).valid is True


@pytest.mark.parametrize(
    ("words", "made"),
    [
        ("b at offset 2 was lost", [*CONSUMED, END[0], (READ_ALL, 1, [A])]),
        ("a is stored twice", [*CONSUMED, (READ_ALL, 1, [A, B, [3, "a", "k"]])]),
        ("offset 2 held both", [*CONSUMED, (PUBLISH, ["c", ""], 2), *END]),
        ("never published", [PUBLISHED[0], (PUBLISH, ["b", "k"], None, "fail"), *END]),
        ("a was published before b", [(PUBLISH, ["a", "k"], 2), (PUBLISH, ["b", "k"], 1)]),
        ("offset 2 instead of 1", [*CONSUMED, (READ, 1, [B]), *END]),
        ("b was delivered again", [*CONSUMED, (FETCH, None, [[*B, 2]]), *END]),
        ("attempt of a was delivered twice", [*PUBLISHED, FIRST[0], *FIRST, *SECOND, *END]),
        ("b overtook a", [*PUBLISHED, FIRST[0], *SECOND, FIRST[1], *END]),
        ("never acknowledged, starting with b", [*PUBLISHED, *FIRST, *END]),
        ("stuck with a lag of 1", [*PUBLISHED, *FIRST, (LAG, True, 1), END[1]]),
    ],
)
def test_each_flaw_is_found(words: str, made) -> None:
    result = check(made)
    assert result.valid is False
    assert words in result.anomalies[0]


def test_without_the_final_reads_there_is_no_verdict() -> None:
    assert check(CONSUMED).valid == "unknown"


class RealStore:
    def connect(self, name: str, **options) -> Client:
        return Client(name=name, **options)


@pytest.mark.slow
async def test_the_workload_passes_on_the_real_server(cluster: LocalCluster) -> None:
    result = await try_store(RealStore(), "topics", 3, rate=60)
    assert result.valid is True, result.anomalies
    assert result.facts["redeliveries"] > 0
