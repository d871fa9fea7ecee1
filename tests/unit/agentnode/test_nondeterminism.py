"""The warning about handlers that read the clock or a random source outside their steps."""

from __future__ import annotations

import ast
import importlib.util
import itertools
import re
import sys
import textwrap
from types import CodeType, FunctionType

import pytest
from structlog.testing import capture_logs

from agentnode import Agent, Context, Registry
from agentnode.handler.nondeterminism.scan import nondeterminism_warnings
from agentnode.handler.registry import Handler
from coord.testing import LocalCluster
from tests.support.offline import checked
from tests.support.pages import DOCS

PRELUDE = """
import asyncio, dataclasses, datetime as dt, functools, logging, os, random, secrets, time, uuid
from datetime import date, datetime
from time import time as clock
from agentnode import Agent, Context, Registry, TaskContext, current_context

agent, log, dice, utc_now = Agent(), logging.getLogger(), random.Random(), datetime.now

def stamp():
    return f"{date.today()}"  # in stamp

def indirect(depth=0):
    return indirect(depth - 1) if depth else stamp()

async def fetch():
    return time.time()  # in fetch

def durable(function):
    @functools.wraps(function)
    def wrapper(ctx):
        return ctx.step(function)
    return wrapper

@durable
def recorded():
    return time.time()

@functools.lru_cache
def cached():
    return uuid.uuid4()  # in cached

def report(ctx):
    ctx.emit("working")

async def pause(context):
    await context.sleep(1)

class Mailer:
    def subject(self):
        return self.day()

    def day(self):
        return datetime.now()  # in day

    def __getattr__(self, name):
        raise SystemExit("the scan ran the user's code")

mailer = Mailer()

class Office:
    def __init__(self, mailer):
        self.given = mailer
        self.own = Mailer()

@dataclasses.dataclass
class Desk:
    mailer: Mailer

@dataclasses.dataclass
class Note:
    def __post_init__(self):
        self.at = time.time()  # in post_init

def annotated(one: Mailer):
    return one.day()

def apply(callback):
    return callback()

async def in_step(ctx, callback):
    return await ctx.step(callback)
"""
NUMBERS = itertools.count()


@pytest.fixture
def load(tmp_path, monkeypatch):
    def module_of(source):
        path = tmp_path / f"app{next(NUMBERS)}.py"
        path.write_text(source, "utf-8")
        spec = importlib.util.spec_from_file_location(path.stem, path)
        monkeypatch.setitem(sys.modules, path.stem, module := importlib.util.module_from_spec(spec))
        spec.loader.exec_module(module)
        return module

    return module_of


def app(body, last="await ctx.wait('go')"):
    lines = textwrap.indent(f"{body}\n{last}", "    ")
    return f"{PRELUDE}\n@agent.task()\nasync def job(ctx: Context):\n{lines}\n"


@pytest.mark.parametrize(
    ("body", "marker", "remedy"),
    [
        *[
            (f"x = {call}  # here", "here", remedy)
            for remedy, calls in {
                "`await ctx.now()`": "datetime.now() dt.datetime.utcnow() date.today() time.time()"
                " clock() utc_now() time.strftime('%F') time.monotonic()",
                "`await ctx.uuid()`": "uuid.uuid4().hex",
                "`await ctx.random()`": "random.random() random.choice('ab') dice.random()"
                " random.Random()",
                "into a step, or use": "secrets.token_hex() secrets.randbits(8) os.urandom(4)",
            }.items()
            for call in calls.split()
        ],
        ("from uuid import uuid4 as new\nx = new()  # here", "here", "ctx.uuid()"),
        ("import time as t\nread = t.time\nx = read()  # here", "here", "ctx.now()"),
        ("await ctx.step(print, f'{date.today()}')  # here", "here", "ctx.now()"),
        ("await ctx.sleep(random.randint(1, 9))  # here", "here", "ctx.random()"),
        ("t = time.time()  # here\nprint(t)\nif t > 5: return", "here", "ctx.now()"),
        ("def inner():\n    return clock()  # here\nx = inner()", "here", "ctx.now()"),
        ("await ctx.step(print, indirect(2))", "in stamp", "ctx.now()"),
        ("await asyncio.gather(fetch())", "in fetch", "ctx.now()"),
        ("x = cached()", "in cached", "ctx.uuid()"),
        ("x = mailer.subject()", "in day", "ctx.now()"),
        ("x = Office(Mailer()).given.subject()", "in day", "ctx.now()"),
        ("x = Office(None).own.subject()", "in day", "ctx.now()"),
        ("x = Desk(unknown).mailer.subject()", "in day", "ctx.now()"),
        ("x = annotated(unknown)", "in day", "ctx.now()"),
        ("x = Note()", "in post_init", "ctx.now()"),
        ("x = apply(int), apply(stamp)", "in stamp", "ctx.now()"),
        ("x = await asyncio.to_thread(stamp)", "in stamp", "ctx.now()"),
        ("x = sorted('ab', key=lambda _: random.random())  # here", "here", "ctx.random()"),
        ("own = Mailer()\nx = own.subject()", "in day", "ctx.now()"),
    ],
)
def test_a_read_is_reported_with_its_line_and_remedy(load, body, marker, remedy):
    module = load(source := app(body))
    line = source[: source.index(f"# {marker}")].count("\n") + 1
    (warning,) = nondeterminism_warnings(module.agent.registry)
    assert warning.startswith(f"{module.__file__}:{line}: handler 'job' calls ")
    assert remedy in warning


@pytest.mark.parametrize(
    "body",
    [
        "await ctx.step(stamp)\nawait ctx.once(fetch, key='k')\nawait ctx.step(time.time)",
        "await ctx.step(lambda: datetime.now())\nawait ctx.step(asyncio.to_thread, stamp)",
        "async def inner():\n    return stamp()\nawait ctx.step(inner)",
        "await ctx.step(asyncio.wait_for, fetch(), 5, key='k')",
        "await recorded(ctx)",
        "await in_step(ctx, stamp)\nawait ctx.step(Office(mailer).given.day)\nunknown.day()",
        "random = await ctx.random()\nx = random.random(), (await ctx.now()).date()",
        "own = random.Random(7)\nx = own.random(), own.choice('ab')",
        "x = uuid.uuid5(uuid.NAMESPACE_URL, 'a'), datetime(2030, 1, 1), time.gmtime(0)",
        "x = secrets.compare_digest('a', 'b'), mailer.unknown()",
        "began = time.time()\ntook = time.time() - began\nlog.info(f'{took:.1f} s', stamp())",
        "await asyncio.sleep(random.random())",
    ],
)
def test_safe_code_is_not_reported(load, body):
    assert nondeterminism_warnings(load(app(body)).agent.registry) == []


@pytest.mark.parametrize(
    ("last", "count"),
    [
        ("ctx.emit(x)", 0),
        ("report(ctx)", 0),
        ("await pause(ctx)", 1),
        ("await ctx.board.set('k', x)", 1),
        ("await current_context().sleep(1)", 1),
        ("await asyncio.gather(*map(lambda n: ctx.step(print, n), x))", 1),
    ],
)
def test_only_a_handler_with_durable_calls_is_reported(load, last, count):
    module = load(app("x = [time.time(), random.random()]", last))
    assert len(nondeterminism_warnings(module.agent.registry)) == count


def test_a_plain_handler_of_a_registry(load):
    source = (
        "registry = Registry()\n@registry.task()\ndef job(payload, c):\n    c.send('m', clock())"
    )
    (warning,) = nondeterminism_warnings(load(PRELUDE + source).registry)
    assert "`ctx.now()`" in warning


async def test_workers_warn_once_and_so_does_the_check(load):
    module = load(app("x = time.time()\ny = uuid.uuid4()"))
    async with LocalCluster() as cluster:
        with capture_logs() as logs:
            cluster.work(module.agent, workers=2)
            await module.job.submit()
            await cluster.advance(5)
        (warning,) = [one["event"] for one in logs if one["log_level"] == "warning"]
        assert re.search(r"calls time\.time\(\) .* applies to uuid\.uuid4\(\) at ", warning)
        report = await checked(cluster.client, module.agent)
        assert (report.warnings, report.is_safe) == ([warning], True)


LEDGER: list[str] = []
STOCK: dict[str, int] = {}
TOTAL = 0


def restock():
    global TOTAL  # noqa: PLW0603
    TOTAL = STOCK["tea"] = 1
    LEDGER.append("tea")


async def test_a_worker_warns_of_globals_that_a_step_changes_and_its_handler_reads():
    agent = Agent(strict=True)

    @agent.task()
    async def count(ctx: Context) -> int:
        LEDGER.append("began")
        await ctx.step(restock)
        return STOCK["tea"] + TOTAL

    async with LocalCluster() as cluster:
        with capture_logs() as logs:
            cluster.work(agent)
            await (await count.submit()).result()
    text = " ".join(one["event"] for one in logs)
    assert sorted(re.findall(r"a step changes the variable '(\w+)'", text)) == ["STOCK", "TOTAL"]


def handlers_in(source, path):
    """Return a registry with each top-level function of a program that takes a context. Only the
    standard library is imported and nothing else runs, so fragments of programs work too."""
    path.write_text(source, "utf-8")
    names, registry = {"__name__": path.stem}, Registry()
    tree = ast.parse(source)
    for node in tree.body:
        if isinstance(node, ast.Import | ast.ImportFrom):
            module = getattr(node, "module", None) or node.names[0].name
            if module.partition(".")[0] in sys.stdlib_module_names - {"__future__"}:
                exec(compile(ast.Module([node], []), path, "exec"), names)
    flags = ast.PyCF_ALLOW_TOP_LEVEL_AWAIT
    for code in compile(tree, path, "exec", flags, dont_inherit=True).co_consts:
        if isinstance(code, CodeType) and code.co_name.isidentifier():
            names[code.co_name] = function = FunctionType(code, names)
            if "ctx" in code.co_varnames[: code.co_argcount]:
                registry._handlers[code.co_name] = Handler(code.co_name, function, None, True)
    return registry


def parses(block):
    try:
        compile(block, "block", "exec", ast.PyCF_ALLOW_TOP_LEVEL_AWAIT, dont_inherit=True)
    except SyntaxError:
        return False
    return True


@pytest.mark.slow
def test_the_examples_and_the_manual_are_clean(tmp_path):
    programs = {"planted": app("x = stamp()")}
    programs |= {one: one.read_text("utf-8") for one in (DOCS.parent / "examples").rglob("*.py")}
    for page in [DOCS.parent / "README.md", *DOCS.rglob("*.md")]:
        blocks = re.findall(r"^```python\n(.*?)^```$", page.read_text("utf-8"), re.S | re.M)
        programs[page] = "\n".join(filter(parses, blocks))
    registries = {
        name: handlers_in(source, tmp_path / f"program{at}.py")
        for at, (name, source) in enumerate(programs.items())
    }
    assert sum(map(len, registries.values())) > 50
    found = {name: nondeterminism_warnings(one) for name, one in registries.items()}
    assert found.pop("planted")
    assert {name: warnings for name, warnings in found.items() if warnings} == {}


def test_a_method_of_a_compiled_pattern_is_not_a_read(load):
    module = load("import re\nWORD = re.compile('a')\n" + app("x = WORD.sub('b', 'a')"))
    assert not nondeterminism_warnings(module.agent.registry)


RACE = """
tasks = [asyncio.create_task(event.wait()), asyncio.create_task(ctx.sleep(600_000))]
_, (other,) = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
other.cancel()
"""


def strict_app(body):
    return app(f"event = asyncio.Event()\n{body}").replace("Agent()", "Agent(strict=True)")


@pytest.mark.parametrize(
    "body",
    [
        "await asyncio.wait_for(event.wait(), 600)",
        "async with asyncio.timeout(600):\n    await queue.get()",
    ],
)
def test_a_timeout_on_an_event_is_reported(load, body):
    (warning,) = nondeterminism_warnings(load(strict_app(body)).agent.registry)
    assert "Race the wait against ctx.sleep" in warning


async def test_the_race_that_the_warning_suggests_replays_without_waiting(load, cluster):
    module = load(strict_app(RACE))
    assert not nondeterminism_warnings(module.agent.registry)
    cluster.work(module.agent)
    handle = await module.job.submit()
    await cluster.advance(700)
    await handle.signal("go", True)
    await cluster.advance(5)
    assert (await handle.status()).name == "COMPLETED"
