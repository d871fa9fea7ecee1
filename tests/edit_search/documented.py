"""The handlers of the guides and examples, read from their files.

A handler joins the search if it makes a durable call. Its arguments follow from its annotations,
and the top-level functions that it passes to `ctx.step` or `ctx.once` are replaced by calls to the
world. The tables below hold the exceptions."""

from __future__ import annotations

import ast
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from tests.edit_search.programs import Program, declaration, definitions, extract
from tests.edit_search.source import FUNCTIONS, durable_method, has_durable_call
from tests.support.pages import Page

ROOT = Path(__file__).resolve().parents[2]

_NEEDS_A_WORKFLOW = "it only runs as a node of a workflow"
LEFT_OUT = {
    "tasks.announce": "its result names the attempt, which a crash changes",
    "children.research": "its child belongs to another program",
    "planner.buy": "its children belong to another program",
    "planner.look_into": _NEEDS_A_WORKFLOW,
    "training.train": _NEEDS_A_WORKFLOW,
    "parameter_server.train": _NEEDS_A_WORKFLOW,
    "workflow.train_shard": _NEEDS_A_WORKFLOW,
    "workflow.checkpoint": _NEEDS_A_WORKFLOW,
    "workspaces.try_fix": "it needs a snapshot, so it runs as a child of `repair`",
    "commands.count_words": "it has one command, whose real output it parses",
    "jobs.run_job": "its steps return the turns of a real agent and the results of git",
    "desk.bank_event": "it only signals another task",
    "desk.reply": "it starts a workflow",
    "recommender.roll_out": "it reads the keys that the rest of its workflow writes",
}

# What pages assume without defining it.
_ASSUMED = """
import asyncio
from agentnode import ApprovalRejectedError, Context, PermanentError, TaskContext
from agentnode import ExecResult
def command(words, cwd=None, check=False) -> ExecResult:
    return ExecResult(0, world.model(words, sorted(one.name for one in cwd.iterdir())), "")
"""
_BANK = """
class Bank:
    def setdefault(self, idempotency_key, amount):
        world.pay("order", amount, idempotency_key)
charges = Bank()
"""
_CHAT = """
from pydantic import BaseModel
class Turn(BaseModel):
    text: str
    messages: list[dict]
"""
_OPENAI = """
from types import SimpleNamespace as Object
async def chunks(text):
    yield Object(choices=[Object(delta=Object(content=text))], usage=None)
async def create(model, messages, stream=False, **options):
    text = world.model(messages)
    return chunks(text) if stream else Object(choices=[Object(message=Object(content=text))])
llm = Object(chat=Object(completions=Object(create=create)))
"""
# By file: definitions that replace those of the file.
_STAND_INS = {
    "steps": f"""{_BANK}
class Outbox:
    def __contains__(self, address):
        return world.has_mailed(address)
outbox = Outbox()
async def send_mail(address: str) -> str:
    return world.mail(address)
class os:
    environ = {{"TRANSLATOR_KEY": "secret"}}
""",
    "testing-faults": """
class bank:
    async def has_refunded(order):
        return False
    async def refund(order, idempotency_key=""):
        world.pay(order, idempotency_key=idempotency_key)
""",
    "commands": """
async def run_script(version: str, grant) -> str:
    return world.model(version)
""",
    "coordination": """
async def read(account: str) -> int:
    return len(world.model(account))
async def write(account: str, balance: int, grant) -> None:
    world.model(account, balance)
""",
    "migrating": """
class shop:
    async def reserve(order):
        world.model("reserve", order)
    async def unreserve(order):
        world.model("unreserve", order)
    async def ship(parcel):
        return world.model("ship", parcel)
""",
    "service": """
class bank:
    async def cents_paid(order):
        return len(world.read(order))
    async def pay_back(payment, idempotency_key):
        world.pay(payment["order"], payment["cents"], idempotency_key)
""",
    "topics": _BANK,
    "workflow-failures": "down = ()",
    "chat": _CHAT,
    "chat-agents": _CHAT,
    "production": _CHAT,
    "costs": f"{_OPENAI}local = llm",
    "failed-runs": """
import json
async def ask_model(topic: str) -> str:
    return json.dumps({"query": world.model(topic)})
""",
    "rate-limits": """
async def ask_model(prompt: str) -> tuple[str, int]:
    return world.model(prompt), 0
""",
    # The world must not see what differs between runs: `root`, or file times through a snapshot.
    "workspaces": """
import os
def write(root, name: str, text: str) -> None:
    world.read(name, text)
    (root / name).write_text(text)
    os.utime(root / name, (1, 1))
""",
    "coder": """
def check_out(root, repository: str) -> str:
    (root / "code").write_text(world.read(repository))
    return "tree"
def shell(root, command: str) -> str:
    code = 0 if (root / "edited").exists() else 1
    return f"exit code {code}\\n" + world.read(command, (root / "code").read_text())
def ask_model(messages: list) -> dict:
    reply = {"content": world.model(messages)}
    return reply if len(messages) > 1 else {"tool_calls": [{"id": "1", "function": reply}]}
def use_tool(root, call: dict) -> str:
    (root / "code").write_text(call["content"])
    (root / "edited").touch()
    return "edited"
def diff(root, original: str) -> str:
    return world.read("diff", (root / "code").read_text())
def deliver(root, destination: str) -> None:
    world.pay(destination)
""",
    "orders": """
def _book(order: str) -> str:
    return world.pay(order)
class ledger:
    def record(key, tenant, order, action):
        world.pay(action, order, key)
""",
    "desk": """
Message = dict
class model:
    async def ask(ctx, messages, **options):
        async def call_model(messages: list) -> dict:
            return {"content": world.model(messages)}
        return await ctx.step(call_model, messages)
    async def stream(ctx, messages):
        return (await model.ask(ctx, messages))["content"]
class books:
    engine = add_refund = remove_refund = lambda: None
async def transaction(ctx, engine, f, *args):
    pass
class shop:
    def price_of(order):
        return 1_000
    async def recall_parcel(order):
        pass
    async def status_of(order):
        return "lost"
    async def transfer(client, order, idempotency_key, reference):
        world.pay(order, idempotency_key=idempotency_key)
""",
}
_MESSAGES = [{"role": "user", "content": "I want tea"}]
# By the annotation of a parameter.
_ARGUMENTS: dict[str, Any] = {
    "str": "tea",
    "str | None": None,
    "int": 2,
    "list[str]": ["one", "one more"],
    "list[dict]": _MESSAGES,
    "Turn": {"text": "tea", "messages": _MESSAGES},
    "Chat": {"messages": _MESSAGES},
    "Case": {"orders": [10], "refund": 10},
    "Order": {"customer": "ann", "cents": 100},
}
_SIGNALS = {"waits.ship": 40, "migrating.collect": 1, "mailboxes.review": True}


def programs() -> Iterator[Program]:
    for stem, statements in _files():
        for handler in statements:
            # Mailbox agents never end, so they have no result to compare.
            if declaration(handler) in (None, "mailbox"):
                continue
            if (name := f"{stem}.{handler.name}") in LEFT_OUT:
                continue
            defined = definitions([*ast.parse(_ASSUMED).body, *statements, handler])
            defined |= _services(defined)
            defined |= definitions(ast.parse(_STAND_INS.get(stem, "")).body)
            text = extract(handler.name, defined)
            if has_durable_call(ast.parse(text)):
                signal = _SIGNALS.get(name, "yes")
                yield Program(name, text, handler.name, _arguments(handler), signal)


def _files() -> Iterator[tuple[str, list[Any]]]:
    for path in [ROOT / "README.md", *sorted((ROOT / "docs" / "guides").glob("*.md"))]:
        blocks = Page(str(path)).blocks("python")
        # Commands become calls to the world too.
        blocks = [one.replace("ctx.exec(", "ctx.step(command, ") for one in blocks]
        blocks = [one.replace("(ctx.exec,", "(command,") for one in blocks]
        yield path.stem, [node for block in blocks for node in ast.parse(block).body]
    for path in sorted((ROOT / "examples").rglob("*.py")):
        yield path.stem, ast.parse(path.read_text("utf-8")).body


def _arguments(handler: Any) -> dict[str, Any]:
    required = handler.args.args[: len(handler.args.args) - len(handler.args.defaults)]
    return {
        one.arg: _ARGUMENTS.get(ast.unparse(one.annotation)) for one in required if one.arg != "ctx"
    }


def _services(defined: dict[str, ast.stmt]) -> dict[str, ast.stmt]:
    """Return replacements for the functions that handlers pass to steps and effects by name."""
    found = {}
    for function in defined.values():
        local = {one.name for one in ast.walk(function) if isinstance(one, FUNCTIONS)}
        local.add("command")  # see `_ASSUMED`
        prefix = "async " if isinstance(function, ast.AsyncFunctionDef) else ""
        for call in ast.walk(function):
            if (method := durable_method(call)) not in ("step", "once"):
                continue
            if isinstance(call.args[0], ast.Name) and (name := call.args[0].id) not in local:
                service = "model" if method == "step" else name if name == "publish" else "pay"
                body = f"return world.{service}(*values, *options.values())"
                text = f"{prefix}def {name}(*values, **options) -> str: {body}"
                found[name] = ast.parse(text).body[0]
    return found
