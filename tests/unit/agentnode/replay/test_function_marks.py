"""Which edits change the mark of a function. Each version of the application has its own folder."""

import importlib
import sys

import pytest

from agentnode.replay.journal import function_marks
from agentnode.replay.journal.function_marks import function_mark, written_function

MAIN = """
import functools
import marked_shop.rates
from marked_shop import rates as table
from .money import *
from .money import Till as Register

URL = "http://a"
LIMITS = {"usd": 1}
LIMITS["eur"] = 2
LIMITS.update(gbp=3)
topic = "tides"
till = Register(4)
if 0 < 19:
    FEE = 5
else:
    FEE = 6

class agent:
    task = staticmethod(lambda **options: lambda function: function)

def doubled(function):
    return functools.wraps(function)(lambda: function() * 2)

def ping(n): return pong(n - 1)
def pong(n): return ping(n - 7)
def pay(amount): return amount / 8
def mail(): return "mail"
def audit(): return "audit"
def first(): return "first"
def rank(one): return -one

@agent.task(retries=9)
async def child(): return "child"

@agent.task(retries=10)
async def handler(run: "Context", topic):
    from .late import LATE

    async def notify():
        return mail() + "nested"

    price = await run.step(pay, URL) * FEE + LATE
    await run.once("key", notify)
    await run.step(lambda: audit(), key="audit")
    for one in (first,):
        await run.step(one)
    await run.call(child)
    return sorted([price], key=rank), topic

def quote():
    return cents(ping(LIMITS)), table.VAT, marked_shop.rates.DUTY, till.tax()

@doubled
def decorated(): return 1

def left(): return "left"
def right(): return "right"
_, second = (lambda: left()), (lambda: right())

class Account:
    SCALE = 11
    def read(self): return self.convert()
    def convert(self): return self.SCALE * 12
    def close(self): return "closed"

account = Account()
account.owner = "ada"
method = account.read
"""
MONEY = """
UNIT = 100
def cents(amount): return amount * UNIT
def unused(): return "unused"
class Till:
    def __init__(self, rate): self.rate = rate + 13
    def tax(self): return self.rate * 14
    def refund(self): return "refund"
"""
FILES = {
    "__init__.py": "",
    "main.py": MAIN,
    "money.py": MONEY,
    "rates.py": "VAT = 15\nDUTY = 16\nOTHER = 17\n",
    "late.py": "LATE = 18\n",
}


@pytest.fixture
def mark(tmp_path_factory, monkeypatch):
    def unload():
        for name in [one for one in sys.modules if one.startswith("marked_shop")]:
            del sys.modules[name]

    def of(name, old="", *, files=FILES, preloaded="main", **options):
        unload()
        assert not old or sum(text.count(old) for text in files.values()) == 1
        new = old.replace('"', '"x', 1) if '"' in old else f"{old} + 1"
        (folder := tmp_path_factory.mktemp("app") / "marked_shop").mkdir()
        for file, text in files.items():
            (folder / file).write_text(text.replace(old, new) if old else text)
        monkeypatch.syspath_prepend(folder.parent)
        importlib.import_module(f"marked_shop.{preloaded}")
        function = getattr(importlib.import_module("marked_shop.main"), name)
        return function_mark(written_function(function), **options)

    yield of
    unload()


OF_STEPS = ["amount / 8", 'return "mail"', '"nested"', 'return "audit"', '"first"', '"child"']
COVERED = {
    "quote": [
        *("UNIT = 100", "amount * UNIT", "n - 7", '"usd"', '"eur"', "gbp=3", "VAT = 15"),
        *("DUTY = 16", "Register(4", "rate + 13", "rate * 14"),
    ],
    "handler": ["FEE = 5", "FEE = 6", "0 < 19", "LATE = 18", "return -one"],
    "decorated": ["function() * 2"],
    "second": ['"right"'],
    "method": ["SCALE = 11", "SCALE * 12", '"ada"'],
}
IGNORED = {
    "quote": ['"unused"', '"refund"', "OTHER = 17", "FEE = 5"],
    "handler": [*OF_STEPS, '"tides"', "retries=10", "UNIT = 100"],
    "method": ['"closed"'],
}


def cases(edits):
    return [(name, one) for name, found in edits.items() for one in found]


@pytest.mark.parametrize(("name", "edit"), cases(COVERED))
def test_a_mark_covers_what_the_function_uses(mark, name, edit):
    assert mark(name, edit) != mark(name)


@pytest.mark.parametrize(("name", "edit"), cases(IGNORED))
def test_a_mark_covers_nothing_else(mark, name, edit):
    assert mark(name, edit) == mark(name) != ""


@pytest.mark.parametrize("edit", [*OF_STEPS, '"http://a"'])
def test_the_mark_of_a_finished_function_covers_its_calls(mark, edit):
    assert mark("handler", edit, is_finished=True) != mark("handler", is_finished=True)


def test_a_constant_that_is_only_an_argument_of_a_step_may_be_fixed(mark):
    assert mark("handler", '"http://a"') == mark("handler")


def test_a_mark_neither_imports_a_module_nor_depends_on_its_import(mark):
    before = mark("handler")
    assert "marked_shop.late" not in sys.modules
    assert mark("handler", preloaded="late") == before


def test_circular_imports_end_the_search(mark):
    files = FILES | {"late.py": "from .loop import LATE", "loop.py": "from .late.LATE import *"}
    assert mark("handler", files=files)


def test_only_the_nearest_definitions_are_covered(mark, monkeypatch):
    monkeypatch.setattr(function_marks, "_MAX_DEFINITIONS", 2)
    assert mark("quote", "UNIT = 100") == mark("quote")


def test_a_mark_is_the_same_in_every_process_and_on_every_version_of_python(mark):
    def sample(items, /, *, limit=None, **more):
        import json as codec

        return [f"{one!r:>4}" for one in items if one > 0.5 or not codec.dumps(more)][:limit]

    expected = ["FbyL", "D7Lb", "eU7n", "9xwa"]
    assert [function_mark(sample), mark("quote"), mark("handler"), mark("method")] == expected
