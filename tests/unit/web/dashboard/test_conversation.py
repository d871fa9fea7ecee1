"""The recognition of prompts and replies in recorded values."""

from __future__ import annotations

import json

import pytest

from coord.web.dashboard.story.content import arguments_content, outcome_content

ARGUMENTS = {"n": 1}
CALL = {"name": "f", "arguments": json.dumps(ARGUMENTS)}
REPLIES = {
    "chat": {
        "choices": [
            {"message": {"role": "assistant", "content": "Hi", "tool_calls": [{"function": CALL}]}}
        ]
    },
    "responses": {
        "output": [
            {"role": "assistant", "content": [{"type": "output_text", "text": "Hi"}]},
            {"type": "function_call", **CALL},
        ]
    },
    "anthropic": {
        "role": "assistant",
        "content": [
            {"type": "text", "text": "Hi"},
            {"type": "tool_use", "name": "f", "input": ARGUMENTS},
        ],
    },
    "gemini": {
        "candidates": [
            {
                "content": {
                    "role": "model",
                    "parts": [{"text": "Hi"}, {"function_call": {"name": "f", "args": ARGUMENTS}}],
                }
            }
        ]
    },
    "pydantic-ai": {
        "kind": "response",
        "parts": [
            {"part_kind": "text", "content": "Hi"},
            {"part_kind": "tool-call", "tool_name": "f", "args": ARGUMENTS},
        ],
    },
    "langchain": {
        "type": "ai",
        "content": "Hi",
        "tool_calls": [{"type": "tool_call", "name": "f", "args": ARGUMENTS}],
    },
}


def lines(value: object, read=outcome_content) -> list[tuple[str, ...]]:
    found = read(json.dumps(value).encode()).messages
    return [(one.role, *filter(None, part)) for one in found for part in one.parts]


@pytest.mark.parametrize("name", REPLIES)
def test_a_reply_has_its_text_and_its_tool_call(name: str) -> None:
    assert lines(REPLIES[name]) == [
        ("assistant", "text", "Hi"),
        ("assistant", "call", '{"n": 1}', "f"),
    ]


def test_a_prompt_keeps_its_instructions_and_what_is_not_recognized() -> None:
    prompt = {
        "messages": [{"role": "user", "content": [{"type": "image"}]}, 7],
        "system": "Be kind",
    }
    assert lines(prompt, arguments_content) == [
        ("system", "text", "Be kind"),
        ("user", "data", '{"type": "image"}'),
        ("other", "data", "7"),
    ]


def test_other_values_are_not_conversations() -> None:
    for data in (
        b"",
        b"\0\xff",
        b"[" * 100_000,
        b'{"role": "admin"}',
        b'{"role": [1], "type": {}, "content": 1}',
    ):
        assert not outcome_content(data).messages
        assert not arguments_content(data).messages


def test_a_long_conversation_is_cut_visibly() -> None:
    texts = ["first", *["more"] * 998, "x" * 100_000]
    shown = outcome_content(json.dumps([{"role": "user", "content": t} for t in texts]).encode())
    assert (len(shown.messages), shown.omitted) == (60, 940)
    assert shown.messages[0].parts[0].text == "first"
    text, note = shown.messages[-1].parts
    assert (len(text.text), note.text[:3]) == (20_000, "[…]")
