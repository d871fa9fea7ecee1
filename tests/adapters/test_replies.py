"""The usage in a response is found however its bytes arrive, and in bounded memory."""

from __future__ import annotations

import json
import tracemalloc
from types import SimpleNamespace

import pytest

from coord.common.tracing.conventions import model_call
from coord.integrations.model_calls.prompts import read_prompt
from coord.integrations.model_calls.recording import describe, tokens_in
from coord.integrations.model_calls.replies import Reply
from tests.support.provider_formats import event, respond

STREAM = {"model": "gpt-4.1", "stream": True, "stream_options": {"include_usage": True}}
PATHS = ["/chat/completions", "/responses", "/messages", "/gemini-2.5-pro:streamGenerateContent"]


def read(data: bytes, size: int, **options: bool) -> tuple[Reply, bytes]:
    reply = Reply(**options)
    passed = [reply.feed(data[at : at + size]) for at in range(0, len(data), size)]
    return reply, b"".join([*passed, reply.finish()])


@pytest.mark.parametrize("path", PATHS)
@pytest.mark.parametrize("newline", [b"\n", b"\r\n"])
def test_the_pieces_of_a_stream_do_not_matter(path: str, newline: bytes) -> None:
    data = b"".join(respond(path, STREAM, 100, 20)[1]).replace(b"\n", newline)
    for size in 1, 2, 3, 50, 171, len(data):
        reply, passed = read(data, size, is_stream=True)
        assert (reply.has_final_usage, tokens_in(reply.summary), passed) == (True, (100, 20), data)


def test_usage_that_the_application_did_not_ask_for_is_removed() -> None:
    data = b"".join(respond(PATHS[0], STREAM, 100, 20)[1])
    without = b"".join(respond(PATHS[0], {**STREAM, "stream_options": {}}, 100, 20)[1])
    for size in 1, 7, 200, len(data):
        reply, passed = read(data, size, is_stream=True, hides_usage=True)
        assert (tokens_in(reply.summary), passed) == ((100, 20), without)


@pytest.mark.parametrize("path", PATHS)
def test_a_truncated_stream_has_no_final_usage(path: str) -> None:
    reply, _ = read(b"".join(respond(path, STREAM, 100, 20)[1][:2]), 64, is_stream=True)
    assert not reply.has_final_usage


@pytest.mark.parametrize("data", [b"[1]", b'{"usage": 5}', b'{"usage": {', b'"usage": {\xff'])
@pytest.mark.parametrize("is_stream", [False, True])
def test_a_malformed_body_is_passed_on(data: bytes, is_stream: bool) -> None:
    data = b"data: " + data + b"\n\n" if is_stream else data
    reply, passed = read(data, 5, is_stream=is_stream)
    assert (reply.has_final_usage, passed) == (False, data)


@pytest.mark.parametrize("is_stream", [False, True])
def test_a_huge_response_is_billed_in_bounded_memory(is_stream: bool) -> None:
    body = {"model": "gpt-4.1", "image": "HERE", "tools": [{"model": "gpt-image-1"}]}
    body["usage"] = {"input_tokens": 9, "output_tokens": 1}
    data = event({"type": "response.completed", "response": body})
    head, tail = (data if is_stream else json.dumps(body).encode()).split(b"HERE")
    reply = Reply(is_stream=is_stream)
    tracemalloc.start()
    try:
        for piece in head, *[b"A" * 65_536] * 800, tail:
            reply.feed(piece)
        reply.finish()
        assert tracemalloc.get_traced_memory()[1] < 32 << 20  # of 50 MiB
    finally:
        tracemalloc.stop()
    assert reply.has_final_usage
    assert (reply.summary["model"], tokens_in(reply.summary)) == ("gpt-4.1", (9, 1))


def test_a_prompt_that_gemini_blocks_is_billed() -> None:
    body = {"promptFeedback": {"blockReason": "SAFETY"}, "usageMetadata": {"promptTokenCount": 9}}
    assert read(event(body), 99, is_stream=True)[0].has_final_usage


def test_geminis_searches_are_priced() -> None:
    def nano_usd(model: str, queries: list[str]) -> int:
        body = {"modelVersion": model, "usageMetadata": {"promptTokenCount": 9}}
        body["candidates"] = [{"groundingMetadata": {"webSearchQueries": queries}}]
        reply, _ = read(json.dumps(body).encode(), 99, is_stream=False)
        return describe(reply.summary, "", "")["nano_usd"]

    old, new = (
        [nano_usd(model, queries) for queries in ([], ["a"], ["a", "b"])]
        for model in ("gemini-2.5-flash", "gemini-3-flash-preview")
    )
    assert old[0] < old[1] == old[2]
    assert new[2] - new[1] == new[1] - new[0] > 0


def test_the_estimate_ignores_attachments_and_generous_limits() -> None:
    messages = [{"content": "word " * 800}, {"image": "A" * 1_000_000}]
    body = json.dumps({"model": "m", "messages": messages, "max_tokens": 64_000})
    url = SimpleNamespace(path="/v1/messages")
    prompt, _ = read_prompt(SimpleNamespace(url=url, content=body, stream=None))
    assert prompt.estimate == (2_001, 500)
    assert read_prompt(SimpleNamespace(url=url, content='{"content": "Hi"}', stream=None)) is None


@pytest.mark.parametrize(
    ("model", "provider", "name"),
    [
        ("gemini-2.5-flash", "", "gcp.gemini"),
        ("amazon.nova-pro-v1:0", "aws", "aws.bedrock"),
        ("grok-4", "", "x_ai"),
        ("mistral-large-latest", "", "mistral_ai"),
        ("gpt-4.1", "", "openai"),
    ],
)
def test_spans_use_opentelemetrys_provider_names(model: str, provider: str, name: str) -> None:
    call = describe({"input_tokens": 9}, model, provider)
    assert model_call(call, model)[1]["gen_ai.provider.name"] == name
