"""Commands in messages are built by `coord.common.advice`, and they exist."""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator
from functools import cache
from pathlib import Path

import pytest

from tests.architecture.test_import_arrows import module_name, modules_in
from tests.support.advice import parsed, programs

pytestmark = pytest.mark.slow

ROOT = Path(__file__).parents[2]
HOLE = "\ue000"  # stands for a value that is put into a text
BUILDERS = {"command_line", "cited", "command"}
EXEMPT = {
    "coord.client.diagnosis.error_texts": "recognizes a command in a stored error",
    "coord.common.advice": "the builder",
    "coord.web.dashboard.visit": "adds the namespace to any command",
}
QUOTES_A_PROGRAM = {
    "agentnode.handler.commands": "shows the program that a step runs",
    "agentnode.offline.compare": "shows the program that a step has run",
}
WORD = r"""(?:[\w=/@<>|$*-]|[.:,](?=[\w/.]))+"""
START = r"(?<![\w./-])(?:coord|agentnode|chaos)"
BY_HAND = re.compile(
    rf"""
    # A value follows the start of a command, with only words in between.
    (?:{START}\ (?P<first>[a-z-]+) | pip\ install | export\ [A-Z_]+=)
    (?:\ {WORD})*\ ?(?:{WORD}:?)?['"]?{HOLE}
    # The subcommand is a value.
    | (?:[`']|run:?\ ){START}\ ?{HOLE}
    # An option to add to a command.
    | (?:^|`|\b(?:use|add|continue\ with|command\ with)\ )
      --[a-z-]+\ ['"]?{HOLE}['"]?(?:`|$|\ to\ )
    """,
    re.VERBOSE,
)
MENTION = re.compile(rf"(?P<mark>[`'>]?)(?P<words>{START}(?: {WORD})+)(?P<end>[`'<]?)")


def sources() -> list[Path]:
    found = modules_in("coord", "agentnode", "chaos")
    return [one for one in found if not module_name(one).startswith("coord.pb")]


@cache
def subcommands() -> set[str]:
    return {name for group in programs().values() for name in group.commands}


def text_of(node: ast.AST) -> str:
    """Return the text that an expression builds, with a HOLE for whatever is not constant."""
    match node:
        case ast.Constant(str(text)):
            return re.sub(r"\{\w*(![ars])?\}|%[srd]", HOLE, text)
        case ast.JoinedStr(values):
            return "".join(map(text_of, values))
        case ast.BinOp(left, ast.Add(), right):
            return text_of(left) + text_of(right)
        case ast.Call(ast.Attribute(ast.Constant(" "), "join"), [ast.List(all_) | ast.Tuple(all_)]):
            return " ".join(map(text_of, all_))
    return HOLE


def name_of(call: ast.Call) -> str:
    return getattr(call.func, "id", None) or getattr(call.func, "attr", "")


def texts_in(nodes: list[ast.AST]) -> Iterator[str]:
    """Yield the texts of a module, except for the programs of `command_line`."""
    calls = [one for one in nodes if isinstance(one, ast.Call) and name_of(one) in BUILDERS]
    skipped = {part for call in calls for first in call.args[:1] for part in ast.walk(first)}
    kinds = (ast.Constant, ast.JoinedStr, ast.BinOp, ast.Call)
    return (text_of(one) for one in nodes if isinstance(one, kinds) and one not in skipped)


def formatted_by_hand(text: str) -> list[str]:
    found = BY_HAND.finditer(text) if HOLE in text else ()
    return [
        one[0].replace(HOLE, "{}")
        for one in found
        if one["first"] is None or one["first"] in subcommands() or one["first"].startswith("--")
    ]


def rejection(words: list[str]) -> list[str]:
    try:
        parsed(words)
    except AssertionError as error:
        return [str(error).partition("\n")[0]]
    return []


def unknown_in(text: str) -> list[str]:
    """Return the commands in a text that name an unknown subcommand or option. A mention may leave
    out values, and prose may follow one that is not in quotes."""
    found = []
    for mention in MENTION.finditer(text):
        program, *words = mention["words"].split()
        is_quoted = mention["mark"] == "`" or (mention["mark"] and mention["end"])
        command = programs()[program]
        options = {"--help"}
        while True:
            options |= {name for one in command.params for name in one.opts + one.secondary_opts}
            if not words or words[0] not in getattr(command, "commands", ()):
                break
            command = command.commands[words.pop(0)]
        if hasattr(command, "commands") and words and re.fullmatch("[a-z][a-z-]+", words[0]):
            found += [mention["words"]] if is_quoted else []
        elif not hasattr(command, "commands") and command.name != "chaos":
            own = words[: words.index("--")] if "--" in words else words
            given = {one.partition("=")[0] for one in own if re.match("--?[a-z]", one)}
            is_prose = not is_quoted and any(one in {"or", "and", "with", "to"} for one in own)
            found += [mention["words"]] if given - options and not is_prose else []
    return found


def words_of(call: ast.Call) -> list[str]:
    """Return the words of a call of `command_line`, with X for each value that is not constant."""
    words = text_of(call.args[0]).replace(HOLE, "lock").split()  # only the kind of lock may vary
    for one in call.args[1:]:
        if isinstance(one, ast.Tuple):
            option, value = (text_of(part).replace(HOLE, "X") for part in one.elts)
            words += [option] if is_flag(words, option) else [option, value]
        elif isinstance(one, ast.Constant):
            words.append(str(one.value))
    return words


def is_flag(words: list[str], option: str) -> bool:
    command = programs()[words[0]]
    for word in words[1:]:
        command = getattr(command, "commands", {}).get(word, command)
    return any(option in one.opts and getattr(one, "is_flag", False) for one in command.params)


def faults_in(source: str, *, may_quote: bool = False) -> list[str]:
    if not re.search(r"(coord|agentnode|chaos)[ \"]|shlex|--[a-z]|pip install|export ", source):
        return []
    nodes, found = list(ast.walk(ast.parse(source))), []
    for text in set(texts_in(nodes)):
        found += formatted_by_hand(text) + unknown_in(text)
    for node in nodes:
        if isinstance(node, ast.Call) and name_of(node) in BUILDERS and node.args:
            program = text_of(node.args[0])
            if HOLE in program.replace(f"coord {HOLE} release", "") and name_of(node) != "command":
                found.append(f"the program of {ast.unparse(node)} is not constant")
            elif program.partition(" ")[0] in programs():
                found += rejection(words_of(node))
        elif not may_quote and quotes_with_shlex(node):
            found.append(ast.unparse(node))
    return found


def quotes_with_shlex(node: ast.AST) -> bool:
    match node:
        case ast.Attribute(ast.Name("shlex"), "quote" | "join") | ast.ImportFrom("shlex"):
            return True
    return False


def faults_in_markup(text: str) -> list[str]:
    """Check a template or TypeScript. The latter may insert task IDs, which the cluster chooses."""
    calls = re.findall(r"visit\.(command\(\"\w.*?\)) \}\}", text)
    found = [fault for one in calls for fault in faults_in(one)]
    text = re.sub(r"\$\{this\.(claim\.taskId|id)\}", "t1", text.replace("\\`", "`"))
    text = re.sub(r"\{\{ (?![^}]*\"(coord|agentnode) ).*?\}\}|\$\{.*?\}", HOLE, text)
    return found + formatted_by_hand(text) + unknown_in(text.replace('"', "'"))


def test_every_command_in_the_source_is_built_from_arguments_and_exists() -> None:
    found = {
        name: faults
        for path in sources()
        if (name := module_name(path)) not in EXEMPT
        and (faults := faults_in(path.read_text(), may_quote=name in QUOTES_A_PROGRAM))
    }
    assert not found, f"use coord.common.advice, and check the command's --help: {found}"


def test_so_is_every_command_in_templates_and_the_typescript_sdk() -> None:
    patterns = ("coord/**/*.html", "coord/**/*.template", "clients/typescript/src/**/*.ts")
    paths = [path for pattern in patterns for path in ROOT.glob(pattern)]
    assert len(paths) > 60
    assert not {one.name: found for one in paths if (found := faults_in_markup(one.read_text()))}


@pytest.mark.parametrize(
    "source",
    [
        'f"run `coord task signal {task_id} {name}`"',
        'f"it gets the lock: coord lock explain {name!a}"',
        """f"see 'coord workflow watch '{name}''" """,
        '"see `coord task explain {0}`".format(task_id)',
        '"run coord queue pause " + queue',
        '"run coord queue pause %s" % queue',
        '" ".join(["coord", "queue", "pause", queue])',
        'f"`coord limit set NAME --by workflow:{name}`"',
        'f"`coord {verb}`"',
        'f"use --after {name} to see more"',
        'f"export COORD_CREDENTIALS={path}"',
        "shlex.quote(name)",
        "from shlex import join",
        'cited(f"coord task signal {name}")',
        'cited("coord task wake", task_id)',
        'cited("coord task retry", task_id, ("--newest", True))',
        'cited("coord task retry", "t1", "t2")',
        '"run `coord task wake ID`"',
        '"run `coord task retry ID --newest`"',
        '"  agentnode run app.py --queue-names a"',
    ],
)
def test_a_planted_fault_is_found(source: str) -> None:
    assert faults_in(source)


@pytest.mark.parametrize(
    "text",
    [
        "<code>coord queue pause {{ queue.name }}</code>",
        '{{ ui.empty("None", "", "coord queue stop demo") }}',
        '<code>{{ visit.command("coord task files", id, ("--step", n)) }}</code>',
        "`see \\`coord lock explain ${block.name}\\``",
    ],
)
def test_a_planted_fault_in_markup_is_found(text: str) -> None:
    assert faults_in_markup(text)
