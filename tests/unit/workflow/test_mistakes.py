"""Each mistake in a definition has one message, at its place, that says what to do."""

from __future__ import annotations

import pytest

from coord.workflow.files import read_text
from coord.workflow.problems import DefinitionError

# What is wrong, the line with it (one of a file that begins with "name" and "nodes"), where in that
# line, and what is said.
NODES = [
    ("unknown field", "{queu: a}", "queu", "unknown field 'queu'; did you mean 'queue'?"),
    ("no queue", "{type: x}", "{type", "queue is missing: add it"),
    (
        "no mapping",
        "web",
        "web",
        'a node must be a mapping such as {queue: web, type: read_page}, not "web"',
    ),
    ("no text", "{queue: 5}", "5", "queue must be a string, not 5"),
    ("empty name", '{queue: ""}', '""', "a name cannot be empty: provide one"),
    ("long name", f"{{queue: {'q' * 257}}}", "qqq", "this has 257 bytes; at most 256 are allowed"),
    ("control character", '{queue: "a\\tb"}', '"a', "has control characters: remove them"),
    ("no number", "{queue: a, priority: high}", "high", 'priority must be an integer, not "high"'),
    ("no whole number", "{queue: a, weight: 1.5}", "1.5", "weight must be an integer, not 1.5"),
    ("true as a number", "{queue: a, weight: true}", "true", "weight must be an integer, not true"),
    ("out of range", "{queue: a, max_attempts: 1001}", "1001", "1001 is out of range: use 0 to"),
    (
        "backoff",
        "{queue: a, backoff_multiplier_permille: 2}",
        "2}",
        "use 0 (the default) or 1000 to 100000",
    ),
    (
        "unknown word",
        "{queue: a, on_exhausted: die}",
        "die",
        'must be dead, pause or ask, not "die"',
    ),
    ("payload", "{queue: a, payload: 1}", "payload", "use args for the input"),
    (
        "key",
        "{queue: a, idempotency_key: k}",
        "idem",
        "the workflow already creates each task only once",
    ),
    ("time-out", "{queue: a, timeout_ms: 5}", "timeout", "use attempt_timeout_ms or total_time"),
    ("time-out of a question", "{approve: {timeout: 5}}", "timeout", "did you mean 'timeout_ms'"),
    (
        "map by a name",
        "{queue: a, map: b}",
        "b}",
        "map must be a mapping, such as {over: plan}, not",
    ),
    (
        "requirement",
        "{queue: a, requires: ['x==']}",
        "'x==",
        "the condition 'x==' is invalid at '='",
    ),
    ("label", "{queue: a, labels: {a: 1}}", "1}", "a must be a string, not 1"),
    ("resources", "{queue: a, resources: {gpu: 0}}", "0}", "0 is out of range: use 1 to"),
    (
        "limit without key",
        "{queue: a, concurrency_limit: 2}",
        "2}",
        "concurrency_limit requires concurrency_key",
    ),
    ("affinity without key", "{queue: a, affinity_wait_ms: 2}", "2}", "requires affinity_key"),
    # References and edges
    ("unknown node", "{queue: a, after: [frist]}", "frist", "did you mean 'first'?"),
    ("unknown node, unlike others", "{queue: a, after: [x]}", "x]", "available: first"),
    ("itself", "{queue: a, after: [new]}", "[new", "new -> new is a cycle"),
    (
        "kind of edge",
        "{queue: a, after: [{node: first, on: fail}]}",
        "fail",
        "on must be success, fail",
    ),
    ("edge without node", "{queue: a, after: [{on: done}]}", "{on", "node is missing: add it"),
    ("edges", "{queue: a, after: 5}", "5", "after must be a list, not 5"),
    ("an edge", "{queue: a, after: [5]}", "5", "after must contain node names, not 5"),
    (
        "inner field",
        "{queue: a, map: {ovr: first}}",
        "ovr",
        "unknown field 'ovr'; did you mean 'over'?",
    ),
    ("kind of node", "{approval: {}}", "approval", "'approval'; did you mean 'approve'?"),
    ("word of others", "{queue: a, if: yes}", "if", "unknown field 'if': use when"),
    ("time with a unit", "{sleep_ms: 2h}", "2h", "must be a whole number of milliseconds, not"),
    (
        "join",
        "{queue: a, join: some}",
        "some",
        'join must be all, any or a positive integer, not "some"',
    ),
    (
        "too large a join",
        "{queue: a, after: [first], join: 2}",
        "2",
        "join is 2, but after has only",
    ),
    (
        "two ends of one node",
        "{queue: a, after: [first, {node: first, on: failure}]}",
        "[first",
        "this node can never start: 'first' has only one outcome; use a single edge {node: "
        "first, on: done}",
    ),
    # Conditions
    ("condition", "{queue: a, when: yes}", "yes", "a condition needs one of fact, all, any, not"),
    ("name of a fact", "{queue: a, when: {fact: x, equals: 1}}", "x,", "must be NODE.FACT"),
    (
        "comparison",
        "{queue: a, after: [first], when: {fact: first.x}}",
        "{fact",
        "compare the fact",
    ),
    (
        "unknown comparison",
        "{queue: a, after: [first], when: {fact: first.x, equal: 1}}",
        "equal",
        "unknown comparison 'equal'; did you mean 'equals'?",
    ),
    (
        "list as a fact",
        "{queue: a, after: [first], when: {fact: first.x, equals: [0.5]}}",
        "[0.5]",
        "a fact must be a short string, a finite number, true or false, not [0.5]",
    ),
    (
        "order of flags",
        "{queue: a, after: [first], when: {fact: first.x, at_least: true}}",
        "true",
        "true and false have no order: use equals, not at_least",
    ),
    (
        "present",
        "{queue: a, after: [first], when: {fact: first.x, present: 1}}",
        "1}",
        "present must be true or false, not 1",
    ),
    ("no conditions", "{queue: a, when: {all: []}}", "[]", "'all' takes a list of conditions"),
    (
        "two kinds",
        "{queue: a, after: [first], when: {not: {fact: first.x, equals: 1}, x: 1}}",
        "x: 1}}",
        "'x' cannot be combined with 'not': remove it",
    ),
    (
        "fact of a node that does not come before",
        "{queue: a, when: {fact: first.x, equals: 1}}",
        "first.x",
        "'first' may not have finished yet: add it to after",
    ),
    (
        "own fact",
        "{queue: a, when: {fact: new.x, equals: 1}}",
        "new.x",
        "'new' has not run yet: compare a fact of an upstream node",
    ),
    (
        "fact of an unknown node",
        "{queue: a, when: {fact: frist.x, equals: 1}}",
        "frist",
        "unknown node 'frist'; did you mean 'first'?",
    ),
    # Maps and loops
    (
        "map over an unknown node",
        "{queue: a, map: {over: frist}}",
        "frist",
        "did you mean 'first'?",
    ),
    (
        "map over a node that does not come before",
        "{queue: a, after: [], map: {over: first}}",
        "first",
        "'first' may not have finished yet: add it to after",
    ),
    ("map over itself", "{queue: a, map: {over: new}}", "new}}", "'new' has not run yet: map over"),
    ("window", "{queue: a, map: {over: first, window: 0}}", "0}", "use 1 to 10000"),
    (
        "map and loop",
        "{queue: a, map: {over: first}, args: 5}",
        "5",
        "a node with a map cannot have args",
    ),
    ("map of a time", "{sleep_ms: 5, map: {over: first}}", "{over", "can be mapped"),
    (
        "loop of a time",
        "{sleep_ms: 5, loop: {until: {fact: new.x, equals: 1}, max_iterations: 1}}",
        "{until",
        "only tasks and workflows can loop: remove loop",
    ),
    (
        "endless loop",
        "{queue: a, loop: {until: {fact: new.x, equals: 1}}}",
        "{until",
        "max_iterati",
    ),
    # Inputs
    (
        "two inputs",
        "{queue: a, args: 1, input: [first]}",
        "[first",
        "args already defines the whole input",
    ),
    ("input", "{queue: a, input: 5}", "5", "input must be a list or a mapping of arguments, not 5"),
    (
        "argument",
        "{queue: a, input: [{node: first, item: true}]}",
        "{node",
        "must be one of node (with an optional field",
    ),
    (
        "argument of a node that does not come before",
        "{queue: a, input: [first]}",
        "first",
        "'first' may not have finished yet: add it to after",
    ),
    (
        "fact without a node",
        "{queue: a, after: first, input: [{fact: pages}]}",
        "pages",
        "a fact must be NODE.FACT, such as plan.url",
    ),
    (
        "fact of a node that does not come before",
        "{queue: a, input: [{fact: first.pages}]}",
        "{fact",
        "'first' may not have finished yet: add it to after",
    ),
    (
        "field of nothing",
        "{queue: a, input: [{value: 1, field: x}]}",
        "{value",
        "must be one of node (with an optional field",
    ),
    (
        "map of workflows in batches",
        f"{{workflow: {{digest: {'a' * 64}}}, map: {{over: first, batch: 2}}}}",
        "2}",
        "a mapped workflow takes one item at a time: remove batch",
    ),
    (
        "list without a name",
        "{queue: a, input: [[first], {value: 1}]}",
        "[first]",
        "name the arguments",
    ),
    (
        "item",
        "{queue: a, input: [{item: true}]}",
        "{item",
        "item is only available in a node with a map",
    ),
    ("base64", "{queue: a, args_base64: '*'}", "'*'", "invalid base64"),
    ("not JSON", "{queue: a, args: .nan}", ".nan", "invalid JSON"),
    # Approvals, waits and times
    ("two things to do", "{approve: {}, queue: a}", "queue", "a node with 'approve' is not a task"),
    ("role", "{approve: {roles: ['']}}", "''", "a name cannot be empty"),
    ("quorum", "{approve: {quorum: 0}}", "0", "0 is out of range: use 1 to 100"),
    (
        "default without a time",
        "{approve: {on_timeout: reject}}",
        "reject",
        "on_timeout requires timeout_ms",
    ),
    (
        "default of a wait",
        "{wait: {signals: x, timeout_ms: 1, on_timeout: approve}}",
        "approve",
        'on_timeout must be fail or go_on, not "approve"',
    ),
    ("time of 0", "{approve: {timeout_ms: 0}}", "0", "0 is out of range: use 1 to"),
    ("schema", "{approve: {answer_schema: {type: txt}}}", "txt", "invalid JSON Schema: 'txt'"),
    (
        "schema elsewhere",
        "{approve: {answer_schema: {$ref: 'http://x'}}}",
        "'http",
        'copy "http://x"',
    ),
    (
        "no schema",
        "{approve: {answer_schema: 5}}",
        "5",
        "a JSON Schema must be a mapping, true or false",
    ),
    (
        "no signal",
        "{wait: {signals: []}}",
        "[]",
        "wait names no signal: add one, or use sleep",
    ),
    (
        "signal twice",
        "{wait: {signals: [a, a]}}",
        "[a",
        "'a' is listed twice: remove one",
    ),
    (
        "longer than the workflow",
        "{sleep_ms: 3600000}",
        "3600000",
        "the workflow times out earlier",
    ),
    ("digest", "{workflow: {digest: abc}}", "abc", "a digest must be 64 hexadecimal digits"),
    ("file", "{workflow: {file: a.yaml}}", "a.yaml", "only a file can include other files"),
    ("compensation", "{queue: a, compensate: {type: x}}", "{type: x", "queue is missing: add it"),
]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("line", "place", "said"), [one[1:] for one in NODES], ids=[o[0] for o in NODES]
)
def test_a_mistake_in_a_node(line: str, place: str, said: str) -> None:
    text = f"name: test\ndeadline_ms: 3600000\nnodes:\n  first: {{queue: web}}\n  new: {line}\n"
    with pytest.raises(DefinitionError) as raised:
        read_text(text)
    found = raised.value.problems
    assert len(found) == 1, str(raised.value)
    assert said in found[0].message
    assert (found[0].line, found[0].column) == (5, f"  new: {line}".index(place) + 1)


WHOLE = [
    ("no name", "nodes: {a: {queue: q}}", "1:1", "name is missing: add it"),
    ("no nodes", "name: x", "1:1", "nodes is missing: add it"),
    ("empty nodes", "name: x\nnodes: {}", "2:8", "a workflow needs at least one node"),
    ("nodes as a list", "name: x\nnodes: [{queue: q}]", "2:8", "nodes must be a mapping, not ["),
    ("no space", "name: x\nnodes:\n  a:{queue: q}", "3:3", "add a space after the colon"),
    ("a list", "[1]", "1:1", "expected a mapping of fields, not [1]"),
    (
        "unknown field",
        "name: x\nnodes: {a: {queue: q}}\ndeadline: 5",
        "3:1",
        "did you mean 'deadline_ms'",
    ),
    ("output", "name: x\noutput: b\nnodes: {a: {queue: q}}", "2:9", "unknown node 'b'"),
    ("guard", "name: x\nguards: {max_depth: 9}\nnodes: {a: {queue: q}}", "2:21", "use 1 to 8"),
    (
        "schema",
        "name: x\ninput_schema: {type: x}\nnodes: {a: {queue: q}}",
        "2:22",
        "invalid JSON Schema",
    ),
    (
        "invalid node name",
        "name: x\nnodes: {a/b: {queue: q}}",
        "2:9",
        "a short name without a slash",
    ),
    (
        "two of a name",
        "name: x\nnodes:\n  a: {queue: q}\n  a: {queue: r}",
        "4:3",
        "appears twice, here and on line 3",
    ),
    ("number as a key", "name: x\nnodes:\n  1: {queue: q}", "3:3", 'write "1", not 1'),
    (
        "more tasks than the guard allows",
        "name: x\nguards: {max_tasks: 5}\nnodes:\n"
        "  a: {queue: q, loop: {until: {fact: a.ok, equals: true}, max_iterations: 6}}",
        "2:21",
        "there may be 6 tasks, 6 of them in 'a', but guards.max_tasks is 5: raise it, or lower",
    ),
    (
        "one fact as two types",
        "name: x\nnodes:\n  a: {queue: q}\n"
        "  b: {queue: q, after: [a], when: {fact: a.n, equals: 1}}\n"
        "  c: {queue: q, after: [a], when: {fact: a.n, equals: one}}",
        "5:35",
        "a.n is compared with a number elsewhere, but with a string",
    ),
    (
        "fact of a wait",
        "name: x\nnodes:\n  a: {wait: {signals: go}}\n"
        "  b: {queue: q, after: [a], when: {fact: a.signal, equals: 1}}",
        "4:35",
        "a.signal is a string: compare it with a value of that type",
    ),
    (
        "circle",
        "name: x\nnodes:\n  a: {queue: q, after: [c]}\n  b: {queue: q, after: [a]}\n"
        "  c: {queue: q, after: [b]}\n  d: {queue: q, after: [c]}",
        "3:24",
        "a -> b -> c -> a is a cycle: remove one of these edges",
    ),
    (
        "branches that never meet",
        "name: x\nnodes:\n  a: {queue: q}\n  good: {queue: q, after: [a]}\n"
        "  bad: {queue: q, after: [{node: a, on: failure}]}\n  end: {queue: q, after: [good, bad]}",
        "6:26",
        "this node can never start: it needs 'a' to succeed and to fail; use join: any if "
        "one branch",
    ),
]


@pytest.mark.parametrize(
    ("text", "place", "said"), [o[1:] for o in WHOLE], ids=[o[0] for o in WHOLE]
)
def test_a_mistake_in_the_whole(text: str, place: str, said: str) -> None:
    with pytest.raises(DefinitionError) as raised:
        read_text(text)
    found = raised.value.problems
    assert len(found) == 1, str(raised.value)
    assert said in found[0].message
    assert f"{found[0].line}:{found[0].column}" == place


def test_ten_mistakes_have_ten_messages() -> None:
    text = """\
name: research
deadline_ms: two hours
nodes:
  plan: {queue: llm, tipe: make_plan}
  pages: {queue: web, map: {over: plam, window: 0}, after: [plan]}
  draft: {queue: llm, after: [page], max_attempts: -1}
  ok: {approve: {roles: editor, timeout_ms: soon}, after: [draft]}
  publish: {queue: web, after: [ok], when: {fact: ok.aproved, equals: true}}
  one: {queue: web, after: [two]}
  two: {queue: web, after: [one]}
output: publisch
"""
    with pytest.raises(DefinitionError) as raised:
        read_text(text, file="research.yaml")
    assert str(raised.value).splitlines() == [
        'research.yaml:2:14: deadline_ms must be a whole number of milliseconds, not "two hours"',
        "research.yaml:4:22: unknown field 'tipe'; did you mean 'type'?",
        "research.yaml:5:35: unknown node 'plam'; did you mean 'plan'?",
        "research.yaml:5:49: 0 is out of range: use 1 to 10000",
        "research.yaml:6:31: unknown node 'page'; did you mean 'pages'?",
        "research.yaml:6:52: -1 is out of range: use 0 to 1000",
        'research.yaml:7:45: timeout_ms must be a whole number of milliseconds, not "soon"',
        "research.yaml:8:51: 'ok' has no fact 'aproved'; did you mean 'approved'?",
        "research.yaml:9:28: one -> two -> one is a cycle: remove one of these edges",
        "research.yaml:11:9: unknown node 'publisch'; did you mean 'publish'?",
    ]


def test_a_mistake_does_not_hide_a_join_behind_it() -> None:
    text = "name: t\nnodes:\n  a: {queue: q, after: [zz]}\n  b: {queue: q, after: [a], join: 5}\n"
    with pytest.raises(DefinitionError) as raised:
        read_text(text)
    assert [problem.line for problem in raised.value.problems] == [3, 4]
