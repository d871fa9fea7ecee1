"""The scan for clock and random values that a replay needs, and for durable calls in `finally`."""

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

from agentnode import Registry, TaskFailedError
from agentnode.handler.nondeterminism.scan import findings_in
from agentnode.handler.registry import Handler
from tests.support.offline import checked
from tests.support.pages import DOCS
from tests.support.strict import claiming_as_last_release

PRELUDE = """
import asyncio, contextlib, dataclasses, datetime as dt, functools, json, logging, os, pathlib
import random, secrets, time, uuid
import pydantic
from datetime import date, datetime
from time import time as clock
from agentnode import Agent, Context, Registry, TaskContext, current_context

log, dice, utc_now = logging.getLogger(), random.Random(), datetime.now
agent, MODELS, CLIENTS, done = Agent(), ["small", "large"], [object(), object()], []

def act(*args, **kwargs):
    done.append(args)

def stamp():
    return f"{date.today()}"  # in stamp

def indirect(depth=0):
    if depth:
        indirect(depth - 1)
    return stamp()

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
    text: str
    at: float

class Receipt(pydantic.BaseModel):
    number: str
    total: int = 0
    token: pydantic.SecretStr | None = None

class Clock:
    def now(self):
        return time.time()

class RecordedClock(Clock):
    def now(self):
        return 0

def read(source: Clock):
    return source.now()

def identify(given=None):
    if given:
        return given
    return uuid.uuid4().hex

def is_late(deadline):
    if time.time() > deadline:  # in is_late
        return True
    return False

def log_if_slow(began):
    if time.time() - began < 5:
        return
    log.warning("slow")

def scrub(record):
    del record["at"]

@contextlib.contextmanager
def timed():
    began = time.perf_counter()
    try:
        yield
    finally:
        log.info("took %s", time.perf_counter() - began)

async def notify(ctx, text):
    await ctx.step(act, text)  # in notify

async def track(ctx, value, is_stored=False, to="log"):
    log.info(value)
    if is_stored:
        await ctx.step(act, value)
    if to == "topic":
        await ctx.publish("events", value)

def is_enabled():
    if time.time() < flags.expiry:
        return flags.value
    if flags.is_down():
        return False
    return flags.refresh()

async def lease(ctx):
    await ctx.on_exit(act)

@contextlib.asynccontextmanager
async def rented(ctx):
    try:
        yield
    finally:
        await ctx.step(act)  # in rented

class Session:
    def __init__(self, ctx):
        self.ctx = ctx

    async def __aenter__(self):
        await self.ctx.on_exit(act)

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


def app(body):
    lines = textwrap.indent(textwrap.dedent(body), "    ")
    return f"{PRELUDE}\n@agent.task()\nasync def job(ctx: Context, order=None):\n{lines}\n"


def findings_of(registry):
    """A scan that crashes finds nothing, which must not count as a pass."""
    with capture_logs() as logs:
        scans = map(findings_in, registry)
        found = [text for one in scans for text in (*one.mistakes, *one.warnings)]
    assert not logs
    return found


WAIT, STEP = "await ctx.wait('go')", "await ctx.step(act)"
BEGAN = f"began = time.time()  # here\n{STEP}\n"


def in_finally(cleanup, before=""):
    return f"{before}\ntry:\n    {WAIT}\nfinally:\n{textwrap.indent(cleanup, '    ')}"


CORRECT = {
    "finished_at in the result": f"{STEP}\nreturn {{'finished_at': datetime.now().isoformat()}}",
    "a fresh ID in the result": f"{WAIT}\nreturn Receipt(number=uuid.uuid4().hex)",
    "a fresh branch of the result": f"{WAIT}\nif datetime.now().hour > 12: return 1\nreturn 2",
    "a duration after the last call": f"{BEGAN}began = clock()\nreturn clock() - began",
    "no durable call": "began = time.time()\nctx.emit(began)\nreturn time.time() - began",
    "a duration for OpenTelemetry": f"{BEGAN}histogram.record(time.time() - began)\n{STEP}",
    "an attribute of a span": f"{BEGAN}span.set_attribute('s', clock() - began)\nreturn span.id",
    "a duration in a log": f"{BEGAN}log.info(f'{{time.time() - began:.1f}} s')\nreturn 'ok'",
    "a branch that logs": f"{BEGAN}if clock() - began > 5: log.warning('slow')\n{STEP}\nreturn 1",
    "a level for a log": f"{BEGAN}level = 30 if clock() - began > 5 else 20\nlog.log(level, '')",
    "a helper that logs": f"{BEGAN}log_if_slow(began)\n{STEP}\nreturn 1",
    "one result on both arms": f"{BEGAN}if clock() - began < 5: return 1\nlog.info('')\nreturn 1",
    "a timing context manager": f"with timed():\n    found = {STEP}\nreturn found",
    "a throttled log": f"""
        last = time.monotonic()
        for item in order:
            {STEP}
            if time.monotonic() - last < 5:
                continue
            log.info(item)
            last = time.monotonic()
        return 1""",
    "a sampled trace": f"""
        if random.random() < 0.01:
            with tracer.span():
                found = {STEP}
        else:
            found = {STEP}
        return found""",
    "a sampled trace that returns": f"""
        if random.random() < 0.01:
            with tracer.span():
                return {STEP}
        return {STEP}""",
    "a test whether a timer is set": f"{BEGAN}if began and began is not None: {STEP}",
    "a local wait with a deadline": f"""
        deadline = time.monotonic() + 5
        while not is_ready():
            if time.monotonic() > deadline:
                raise TimeoutError
            await asyncio.sleep(0.1)
        {STEP}""",
    "a local wait that breaks": f"""
        while True:
            if is_ready() or time.monotonic() > 5:
                break
        {STEP}""",
    "a seeded generator": "own = random.Random(1)\nawait ctx.step(act, own.random())",
    "a generator seeded later": "r = random.Random()\nr.seed(1)\nawait ctx.step(act, r.random())",
    "the seeded module": "random.seed(order)\nawait ctx.step(act, random.random())",
    "recorded values": "random = await ctx.random()\nawait ctx.step(act, random.random())",
    "jitter": f"{STEP}\nawait asyncio.sleep(random.uniform(0, 1))\n{STEP}",
    "a wait's timeout": "await ctx.wait('go', timeout_ms=int(order - time.time()) * 1000)",
    "a clock in a step": "await ctx.step(stamp)\nawait ctx.once(fetch, key='k')\nreturn 1",
    "a clock as a step": f"began = await ctx.step(time.time)\n{WAIT}\nreturn began",
    "a lambda as a step": f"x = await ctx.step(lambda: clock(), key='k')\n{WAIT}\nreturn x",
    "a nested step": f"def own(): return stamp()\nx = await ctx.step(own)\n{WAIT}\nreturn x",
    "a step in a thread": "await ctx.step(asyncio.to_thread, stamp)",
    "a coroutine in a step": "await ctx.step(asyncio.wait_for, fetch(), 5, key='k')",
    "a decorator that makes a step": "await ctx.step(act, await recorded(ctx))",
    "a nested function with that decorator": """
        @durable
        def inner():
            return time.time()
        await ctx.step(act, await inner(ctx))""",
    "a helper that makes a step": "await ctx.step(act, await in_step(ctx, stamp))",
    "a reassigned name": "x = time.time()\nlog.info(x)\nx = 5\nawait ctx.step(act, x)",
    "a name reassigned by a step": f"{BEGAN}began = await ctx.step(clock)\n{WAIT}\nreturn began",
    "a name reassigned by a helper": """
        x = time.time()
        def reset():
            nonlocal x
            x = 0
        reset()
        await ctx.step(act, x)""",
    "a shadowed module": "time = order\nawait ctx.step(act, time.time())",
    "a module shadowed by a pattern": """
        match order:
            case {'dice': random}:
                await ctx.step(act, random.random())""",
    "a name shadowed by a loop": "x = time.time()\nfor x in order: await ctx.step(act, x)",
    "a name shadowed by a comprehension": "x = clock()\n[await ctx.step(act, x) for x in order]",
    "a name shadowed by a parameter": "x = clock()\nawait ctx.step(lambda x: x, 1, key='k')",
    "a name shadowed by an exception": f"""
        x = time.time()
        try:
            {STEP}
        except ValueError as x:
            await ctx.step(act, x)""",
    "a fallback": "await ctx.step(act, order.id or uuid.uuid4(), identify(order.id))",
    "a fallback in a branch": "if order is None: order = clock()\nawait ctx.step(act, order)",
    "another item": "d = {'at': time.time(), 'n': 1}\nawait ctx.step(act, d['n'], len(d), list(d))",
    "another field": f"note = Note('a', time.time())\n{WAIT}\nreturn note.text",
    "another element": "at, n = time.time(), 1\nawait ctx.step(act, n)",
    "a replaced item": "d = {'at': time.time()}\nd['at'] = 0\nawait ctx.step(act, d)",
    "an item removed by an alias": "d = e = {'at': clock()}\ne.pop('at')\nawait ctx.step(act, d)",
    "an item removed by a helper": "d = {'at': time.time()}\nscrub(d)\nawait ctx.step(act, d)",
    "the time zone": "await ctx.step(act, datetime.now().astimezone().tzinfo)",
    "a scratch file": """
        path = pathlib.Path('/tmp') / uuid.uuid4().hex
        await ctx.step(act, path.read_text(), path.parent)""",
    "one of several clients": "await ctx.step(act, random.choice(CLIENTS))",
    "a secret": "await ctx.step(act, pydantic.SecretStr(secrets.token_hex()))",
    "a secret field": "await ctx.step(act, Receipt(number='1', token=secrets.token_hex()))",
    "a private attribute": "order._seen = time.time()\nawait ctx.step(act, order)",
    "a helper's unused branches": "await track(ctx, time.time())",
    "a cache that expires": f"if is_enabled(): {STEP}",
    "a library's result": "await ctx.step(act, cache.get(order, now=time.time()))",
    "an overridden method": "await ctx.step(act, read(unknown))",
    "a shuffled fan-out": """
        random.shuffle(order)
        await asyncio.gather(*(ctx.step(act, one) for one in order))""",
    "functions that do not vary": """
        await ctx.step(act, uuid.uuid5(uuid.NAMESPACE_URL, 'a'), time.gmtime(0), mailer.unknown())
        await ctx.step(act, secrets.compare_digest('a', 'b'), datetime(2030, 1, 1))""",
    "a branch for old runs": f"""
        if await ctx.patched('recorded time'):
            {STEP}
        else:
            await ctx.step(act, time.time())""",
    "a restart with the current time": f"{STEP}\nctx.restart(time.time())",
    "another library's ctx": "def tell(ctx):\n    ctx.send(time.time())\ntell(mailer)",
    "a dismissed read": f"x = time.time()  # agentnode: ignore\n{WAIT}\nreturn x",
    "a dismissed use": f"x = time.time()\n{WAIT}\nreturn x  # agentnode: ignore",
    "plain code in finally": in_finally("log.info('done')\nctx.emit('done')"),
    "a read in finally": in_finally("log.info(await ctx.now())"),
    "finally with a cleanup": in_finally(STEP, "await ctx.on_exit(act)"),
    "finally with a helper's cleanup": in_finally(STEP, "await lease(ctx)"),
    "finally with an object's cleanup": in_finally(STEP, "async with Session(ctx): pass"),
    "finally with unknown code": in_finally(STEP, "await order.lease(ctx)"),
    "finally that tests for a cancellation": in_finally(f"if not ctx.is_cancelled: {STEP}"),
    "finally in a step": "def inner():\n    try: act()\n    finally: act()\nawait ctx.step(inner)",
    "a dismissed call in finally": in_finally(f"{STEP}  # agentnode: ignore"),
    "a dismissed helper in finally": in_finally("await notify(ctx, '')  # agentnode: ignore"),
    "a dismissed finally": f"try:\n    {WAIT}\nfinally:  # agentnode: ignore\n    {STEP}",
    "a compensation": f"try:\n    {WAIT}\nexcept ValueError:\n    {STEP}",
}


@pytest.mark.parametrize("name", CORRECT)
def test_a_correct_handler_passes(load, name):
    assert findings_of(load(app(CORRECT[name])).agent.registry) == []


DATA, BRANCH, RESULT = "reaches ctx.step", "decides the branch", "decides the result"
SKIPPED = "in a `finally` block"
WRONG = [
    *[
        (f"await ctx.step(act, {call})  # here", "here", remedy)
        for remedy, calls in {
            "`await ctx.now()`": "datetime.now() dt.datetime.utcnow() date.today() time.time()"
            " clock() utc_now() time.strftime('%F') time.monotonic() time.perf_counter()",
            "`await ctx.uuid()`": "uuid.uuid4().hex[:8]",
            "`await ctx.random()`": "random.random() random.choice('ab') dice.random()"
            " random.Random() random.Random().random() random.choice(MODELS) random.choice(order)",
            "into a step, or use": "secrets.token_hex() secrets.randbits(8) os.urandom(4)",
        }.items()
        for call in calls.split()
    ],
    *[
        (f"{body}  # here\nawait ctx.step(act, x)", "here", DATA)
        for body in (
            "from uuid import uuid4 as new\nx = new()",
            "import time as t\nread = t.time\nx = read()",
            "x = f'report-{date.today() - dt.timedelta(days=1)}'",
            "x = 'at {}'.format(int(time.time()))",
            "x = json.dumps({'at': time.time()})",
            "x = {}\nx['at'] = time.time()",
            "x = []\nfor _ in order: x.append(uuid.uuid4())",
            "x = [uuid.uuid4() for _ in order]",
            "x = Receipt(number=uuid.uuid4().hex).model_dump()",
            "x = Note('a', time.time()).at",
            "x, _ = time.time(), 1",
            "x = order\nx.at = time.time()",
            "x = 'a' if random.random() < 0.5 else 'b'",
            "x = 'a'\nif random.random() < 0.5: x = 'b'",
            "x = MODELS[random.randint(0, 1)]",
            "x = functools.partial(act, time.time())",
        )
    ],
    *[
        (f"await ctx.step(act, {call})", marker, DATA)
        for call, marker in {
            "indirect()": "in stamp",
            "apply(stamp)": "in stamp",
            "await asyncio.to_thread(stamp)": "in stamp",
            "await fetch()": "in fetch",
            "cached()": "in cached",
            "mailer.subject()": "in day",
            "Office(Mailer()).given.subject()": "in day",
            "Office(None).own.subject()": "in day",
            "Desk(unknown).mailer.subject()": "in day",
            "annotated(unknown)": "in day",
        }.items()
    ],
    ("x = time.time()  # here\nawait ctx.step(lambda: x, key='k')", "here", DATA),
    ("x = time.time()  # here\ndef inner(): act(x)\nawait ctx.step(inner)", "here", DATA),
    ("await notify(ctx, time.time())  # here", "here", DATA),
    ("await track(ctx, time.time(), True)  # here", "here", DATA),
    ("await track(ctx, time.time(), to='topic')  # here", "here", "reaches ctx.publish"),
    ("random.shuffle(order)  # here\nfor x in order: await ctx.step(act, x)", "here", DATA),
    ("await ctx.once(act, key=str(uuid.uuid4()))  # here", "here", "reaches ctx.once"),
    ("await ctx.sleep(random.randint(1, 9))  # here", "here", "reaches ctx.sleep"),
    ("await current_context().send('m', clock())  # here", "here", "reaches ctx.send"),
    ("await ctx.board.named('b').set('k', clock())  # here", "here", "reaches ctx.board.set"),
    (f"x = uuid.uuid4().hex  # here\n{WAIT}\nreturn x", "here", RESULT),
    (f"{BEGAN}return {{'took': time.time() - began}}", "here", RESULT),
    (f"{BEGAN}return 'in time' if time.time() < began + 5 else 'late'", "here", RESULT),
    (f"{BEGAN}ctx.restart(began)", "here", RESULT),
    ("x = clock()  # here\nawait pause(ctx)\nreturn x", "here", RESULT),
    (
        f"x = []\nfor _ in order:\n    {STEP}\n    x.append(clock())  # here\nreturn x",
        "here",
        RESULT,
    ),
    (f"{BEGAN}if time.time() > began + 5: return 'late'", "here", BRANCH),
    (f"{BEGAN}if time.time() > began + 5: raise TimeoutError", "here", BRANCH),
    (f"x = secrets.token_hex()  # here\nif {WAIT} == x: {STEP}", "here", BRANCH),
    (f"if random.random() < 0.5: {STEP}  # here", "here", BRANCH),
    (f"if datetime.now().hour < 9: return  # here\n{STEP}", "here", BRANCH),
    (f"if not is_late(order): {STEP}", "in is_late", BRANCH),
    (f"end = time.time() + 60  # here\nwhile time.time() < end: {STEP}", "here", BRANCH),
    (f"while True:\n    {STEP}\n    if clock() > order: break  # here", "here", BRANCH),
    (f"for _ in range(random.randint(1, 3)): {STEP}  # here", "here", BRANCH),
    (in_finally(f"{STEP}  # here"), "here", SKIPPED),
    (in_finally("if order: await ctx.send('m', 1)  # here"), "here", SKIPPED),
    (in_finally("await ctx.board.set('k', 1)  # here"), "here", SKIPPED),
    (in_finally("await asyncio.shield(ctx.call(act))  # here"), "here", SKIPPED),
    (in_finally("await notify(ctx, 'done')", "await notify(ctx, 'began')"), "in notify", SKIPPED),
    (f"async with rented(ctx): {WAIT}", "in rented", SKIPPED),
]


@pytest.mark.parametrize(("body", "marker", "expected"), WRONG)
def test_a_wrong_handler_is_reported_with_its_line(load, body, marker, expected):
    module = load(source := app(body))
    line = source[: source.index(f"# {marker}")].count("\n") + 1
    (mistake,) = findings_in(*module.agent.registry).mistakes
    assert mistake.startswith(f"{module.__file__}:{line}: handler 'job' calls ")
    assert expected in mistake


def test_a_plain_handler_of_a_registry(load):
    source = (
        "registry = Registry()\n@registry.task()\ndef job(payload, c):\n    c.send('m', clock())"
    )
    (mistake,) = findings_of(load(PRELUDE + source).registry)
    assert "`ctx.now()`" in mistake


TICKET = f"{STEP}\nx = uuid.uuid4().hex\n{WAIT}\nreturn x"


@pytest.mark.parametrize(
    ("body", "remedy"),
    [(TICKET, "ctx.uuid()"), (in_finally(STEP, STEP), "ctx.on_exit .* `clean_up_after_ms`")],
)
async def test_a_mistake_fails_new_tasks_and_the_check_but_not_the_worker(
    load, cluster, body, remedy
):
    module = load(app(body) + "@agent.task()\ndef other():\n    return 1")
    with capture_logs() as logs:
        cluster.work(module.agent, workers=2)
        handle = await module.job.submit()
        assert await (await module.other.submit()).result() == 1
        await cluster.advance(5)
    task = await cluster.client.tasks.get(handle.task_id)
    assert (task.state.name, task.attempt, module.done) == ("DEAD", 1, [])
    assert re.search(f"ReplayError: .*{remedy}", task.last_error)
    report = await checked(cluster.client, module.agent)
    (mistake,) = report.errors
    assert mistake in task.last_error
    assert [one["event"] for one in logs].count(mistake) == 1
    assert not report.is_safe


async def finishes(cluster, handle):
    await handle.signal("go", True)
    await cluster.advance(5)
    return (await handle.status()).name == "COMPLETED"


async def test_a_task_that_an_earlier_release_claims_is_spared(load, cluster):
    module = load(app(TICKET))
    with claiming_as_last_release():
        cluster.work(module.agent)
        assert await finishes(cluster, await module.job.submit())


async def test_a_run_in_flight_survives_the_deploy_of_a_mistake(load, cluster):
    before = load(app(WAIT))
    worker = cluster.work(before.agent)
    handle = await before.job.submit()
    await cluster.advance(5)
    await worker.stop()
    cluster.work(load(app(in_finally(STEP))).agent)
    assert await finishes(cluster, handle)


async def test_a_mistake_of_a_plain_function_fails_too(load, cluster):
    source = app("ctx.step(act)\nctx.step(act, clock())").replace("async def job", "def job")
    module = load(source)
    cluster.work(module.agent)
    with pytest.raises(TaskFailedError, match=r"Use `ctx.now\(\)`"):
        await (await module.job.submit()).result()
    assert not module.done


async def test_a_dismissed_mistake_runs(load, cluster):
    module = load(app(TICKET.replace(".hex", ".hex  # agentnode: ignore")))
    cluster.work(module.agent)
    assert await finishes(cluster, await module.job.submit())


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
    programs = {"planted": app(TICKET)}
    programs |= {one: one.read_text("utf-8") for one in (DOCS.parent / "examples").rglob("*.py")}
    for page in [DOCS.parent / "README.md", *DOCS.rglob("*.md")]:
        blocks = re.findall(r"^```python\n(.*?)^```$", page.read_text("utf-8"), re.S | re.M)
        programs[page] = "\n".join(filter(parses, blocks))
    registries = {
        name: handlers_in(source, tmp_path / f"program{at}.py")
        for at, (name, source) in enumerate(programs.items())
    }
    assert sum(map(len, registries.values())) > 50
    found = {name: findings_of(one) for name, one in registries.items()}
    assert found.pop("planted")
    assert {name: warnings for name, warnings in found.items() if warnings} == {}


def test_a_method_of_a_compiled_pattern_is_not_a_read(load):
    module = load(
        "import re\nWORD = re.compile('a')\n" + app("await ctx.send('m', WORD.sub('b', 'a'))")
    )
    assert not findings_of(module.agent.registry)


RACE = """
tasks = [asyncio.create_task(event.wait()), asyncio.create_task(ctx.sleep(600_000))]
_, (other,) = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
other.cancel()
"""


def strict_app(body):
    return app(f"event = asyncio.Event()\n{body}\n{WAIT}")


@pytest.mark.parametrize(
    "body",
    [
        "await asyncio.wait_for(event.wait(), 600)",
        "async with asyncio.timeout(600):\n    await queue.get()",
    ],
)
def test_a_timeout_on_an_event_is_reported(load, body):
    (warning,) = findings_of(load(strict_app(body)).agent.registry)
    assert "Race the wait against ctx.sleep" in warning


async def test_the_race_that_the_warning_suggests_replays_without_waiting(load, cluster):
    module = load(strict_app(RACE))
    assert not findings_of(module.agent.registry)
    cluster.work(module.agent)
    handle = await module.job.submit()
    await cluster.advance(700)
    await handle.signal("go", True)
    await cluster.advance(5)
    assert (await handle.status()).name == "COMPLETED"
