"""No decision rests on the wording of a message: see `tests.architecture.message_matching`.

If this test rejects your code, add a code or a field. Sentences in stored data are read only in
`READERS`. Other exceptions are listed here by module and function."""

from __future__ import annotations

import pytest

from tests.architecture.message_matching import Module
from tests.architecture.test_import_arrows import module_name, modules_in

READERS = {
    "coord.core.base.legacy_messages",
    # These read values that the node does not interpret.
    "agentnode.replay.journal.stored_reasons",
    "coord.client.diagnosis.error_texts",
    "coord.client.legacy_notes",
}
GENERATED = ("coord.pb", "coord.client.sync")

# Errors of other programs, which have no code for what we need to know.
THIRD_PARTY = {
    # gRPC and OpenSSL
    "coord.client.transport.access": "explained",
    "coord.client.transport.errors": "_from_code",
    "coord.client.transport.roots": "_refused",
    "coord.client.transport.wording": "own_words",
    "coord.node.join": "_join",
    # etcd's protocol
    "coord.client.keys.watching": "_cancellation",
    "coord.node.rpc.status": "etcd_refusal like_etcd",
    "coord.web.etcd.answers": "_as_sent",
    # model providers and agent frameworks
    "agentnode.base.mistakes": "_advice",
    "agentnode.base.model_errors": "_is_of_model_call",
    "coord.integrations.model_calls.errors": "_is_spent _is_too_large",
    "coord.integrations.model_calls.http": "_stop_futile_retries",
    "coord.integrations.openai_agents.runner": "_park_for_removed_tool",
    # SQLite, PostgreSQL, S3 and identity providers
    "coord.integrations.sql.database": "_is_unavailable has_lost_savepoint",
    "coord.node.backup_schedule": "_hand_over_if_clock_is_wrong",
    "coord.web.oidc": "_explained clock_remedy",
    # git, parsers, and Python's own errors and tracebacks
    "agentnode.replay.journal.call": "_identity",
    "agentnode.replay.strict.data": "read",
    "agentnode.replay.strict.lists": "encode",
    "coord.client.diagnosis.failures": "summary",
    "coord.core.mailboxes.requests": "short_error",
    "coord.security.credentials": "_values_in",
    "coord.web.dashboard.formats": "_text_of",
    "coord.workflow.syntax.yaml_text": "_in_words",
}
# These shorten or reword a message for people. A wrong match changes only the text.
WORDING = {
    "agentnode.offline.text": "check_text",
    "coord.cli.workflows.views": "check_completed",
    "coord.client.transport.roots": "naming_proxy",
    "coord.common.advice": "has_command",
    "coord.common.released_messages": "as_free_text",
    "coord.core.base.sentences": "_shown_message",
    "coord.core.explain.task": "_shortened",
    "coord.core.workflows.queries.reasons": "reason_text",
    "coord.web.dashboard.explain": "_node _workflow",
    "coord.workflow.values": "_compare",
}
# These look for one given text in another, whatever its words are.
LOOKUPS = {
    "agentnode.replay.strict.effects": "objection replaces_entry",
    "coord.client.diagnosis.calls": "failed_call",
    "coord.integrations.mcp.tools": "search",
}
# Names, stored formats and file contents that only look like English.
NOT_MESSAGES = {
    "agentnode.hosting.namesakes": "are_namesakes",
    "agentnode.replay.reader.arguments": "watch",
    "agentnode.replay.reader.past": "kept_pairs",
    "agentnode.replay.strict.judge": "difference",
    "agentnode.replay.strict.reasons": "_is_of_attribute",
    "agentnode.replay.strict.rules.matching": "count",
    "agentnode.runners.loading": "_place",
    "agentnode.workspace.files": "_check_space_after_step",
    "coord.cli.selectors": "_remedy",
    "coord.client.diagnosis.calls": "children_acted_on",
    "coord.core.tasks.lifecycle.holders": "depths_below",
    "coord.core.tasks.lifecycle.inheriting": "inherited_labels",
    "coord.integrations.frameworks": "_install_command",
    "coord.integrations.model_calls.replies": "_end",
    "coord.integrations.recorded_state": "__init__",
    "coord.testing.exploring.exposure": "at_record",
    "coord.web.dashboard.summaries": "_unquoted",
}


@pytest.mark.slow
def test_only_listed_functions_read_the_wording_of_a_message() -> None:
    modules: dict[str, Module] = {}
    for path in modules_in("coord", "agentnode"):
        if not (name := module_name(path)).startswith(GENERATED):
            source = path.read_text(encoding="utf-8")
            assert name not in READERS or source.startswith('"""Reads stored data:'), name
            modules[name] = Module(source, modules)
    found = [(name, one) for name in modules.keys() - READERS for one in modules[name].matches()]
    allowed = {
        (name, function)
        for listed in (THIRD_PARTY, WORDING, LOOKUPS, NOT_MESSAGES)
        for name, functions in listed.items()
        for function in functions.split()
    }
    new = [
        f"{name}:{one.line}: {one.source}"
        for name, one in found
        if (name, one.function) not in allowed
    ]
    assert not new, "decide by a code or a field"
    unused = allowed - {(name, one.function) for name, one in found}
    assert not unused, "remove these exceptions"


def matches(code: str) -> list[str]:
    modules: dict[str, Module] = {}
    modules["app.words"] = Module('GONE = "it is gone"\nCODE = "GONE"', modules)
    head = "import re\nfrom app import words\nfrom app.words import CODE, GONE as LEFT\n"
    head += 'PREFIX = LEFT + ": "\nFORM = re.compile(r"task (t\\d+) is dead")\n'
    return [one.function for one in Module(f"{head}def f():\n    {code}", modules).matches()]


@pytest.mark.parametrize(
    "code",
    [
        'return text.startswith("no progress for")',
        'return text.endswith(("x", "was cancelled"))',
        'return "not found" in text',
        'return "timeout" in str(error)',
        'return "timeout" not in error.message.lower()',
        'return task.last_error.startswith("Timeout")',
        "return word in why.summary",
        'return task.parked.split("because")[1]',
        'return blocker.unblocks_when == "the queue is resumed"',
        'return text != f"queue {name} is paused"',
        "return reason == LEFT",
        "return text.startswith(PREFIX)",
        "return words.GONE in text",
        'wanted = "is dead"; return text.find(wanted)',
        "return FORM.search(text)",
        'return re.match(r"Task (t\\d+): ", text)',
        "return re.search(pattern, task.last_error)",
        "return text.removeprefix(PREFIX) != text",
        'match text:\n        case "lease lost": pass',
    ],
)
def test_a_planted_match_is_found(code: str) -> None:
    assert matches(code) == ["f"]


@pytest.mark.parametrize(
    "code",
    [
        'return error.reason == "TASK_NOT_FOUND"',
        "return error.reason == CODE",
        'return "PARKED" in why.reasons',
        'return task.last_error.partition("\\n")[0]',
        "return text.removeprefix(PREFIX)",
        'return entry.key.startswith("child ")',
        'return path.endswith(".py")',
    ],
)
def test_codes_keys_and_plain_edits_are_accepted(code: str) -> None:
    assert matches(code) == []
