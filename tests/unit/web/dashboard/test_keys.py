"""The pages of keys: search, history, differences and reverts."""

from __future__ import annotations

import pytest

from coord.web.dashboard.diff import diff
from coord.web.dashboard.pages import keys
from tests.support.dashboard import dashboard

SIGNS = {"same": " ", "added": "+", "removed": "-", "gap": "@"}


async def test_a_search_continues_where_it_stopped(monkeypatch) -> None:
    for name, value in (("_LISTED", 2), ("_SCANNED_AT_ONCE", 2), ("_MAX_SCANNED", 4)):
        monkeypatch.setattr(keys, name, value)
    async with dashboard() as d:
        names = ["a/Model", *(f"b/{n}" for n in range(6)), "b/model1", "b/model2", "b/x-model"]
        for name in names:
            await d.cluster.client.kv.put(name, "value")

        async def found(**query: str) -> list[str]:
            page, seen = await d.get("keys", **query), []
            while True:
                seen += page.texts("tbody a")
                if "Next page" not in page.text:
                    return seen
                page = await d.get(page.link("Next page"))

        assert await found() == names
        assert await found(contains="model") == [names[0], *names[-3:]]
        assert await found(prefix="b/m") == names[-3:-1]
        await d.get("keys", start="zz", status=400)


async def test_a_search_ignores_case_in_every_script() -> None:
    async with dashboard() as d:
        for name in ("ZOË", "Straße", "zoe", b"\xff"):
            await d.cluster.client.kv.put(name, "value")
        for wanted, name in (("zoë", "ZOË"), ("zoe\u0308", "ZOË"), ("STRASSE", "Straße")):
            assert (await d.get("keys", contains=wanted)).texts("tbody a") == [name]


async def test_a_revert_never_overwrites_an_unseen_change() -> None:
    async with dashboard() as d:
        kv, key = d.cluster.client.kv, b"line\nbreak \xff"
        first = await kv.put(key, '{"model": "small", "top_p": 1}')
        await kv.put(key, '{"model": "large", "top_p": 1}')
        page = await d.get((await d.get("keys")).all("tbody a")[0].attrs["href"])
        assert (page.texts("del"), page.texts("ins")) == (
            ['"model": "small",'],
            ['"model": "large",'],
        )
        assert not page.forms
        old, button = page.link(f"Revision {first}"), f"Revert to revision {first}"
        page = await d.get(old)
        assert page.texts("ins") == ['"model": "small",']
        await kv.put(key, "newer")
        assert "has changed" in (await d.press(page, button, status=409))["message"]
        assert (await kv.get(key)).value == b"newer"

        deleted = (await kv.delete_range(key)).revision
        page = await d.get(old)
        await d.press(page, button)
        assert b"small" in (await kv.get(key)).value
        await d.press(page, button, status=409)
        page = await d.get(page.link(f"Revision {deleted}"))
        await d.press(page, f"Revert to revision {deleted}")
        assert await kv.get(key) is None

        page = await d.get(old)
        await kv.compact(deleted)
        assert "compacted" in (await d.press(page, button, status=404))["message"]
        await d.get("key", name="never", status=404)


async def test_a_reverted_key_still_expires_with_its_lease() -> None:
    async with dashboard() as d:
        kv, lease = d.cluster.client.kv, await d.cluster.client.leases.grant(5_000)
        first = await kv.put("k", "a")
        seen = await kv.put("k", "b", lease=lease.id)
        await d.act("key/revert", name="k", revision=first, seen=seen)
        assert (await kv.get("k")).value == b"a"
        await d.cluster.advance(6)
        assert await kv.get("k") is None


@pytest.mark.parametrize(
    ("old", "new", "rows"),
    [
        (b"a", b"a", []),
        (None, b"", ["+"]),
        (b"a", b"a\n", [" a", "+"]),
        (b'{"n":1.0}', b'{"n":1.00}', [" {", '-  "n": 1.0', '+  "n": 1.00', " }"]),
        (b"[1,2]", b"[1, 2]", ["-[1,2]", "+[1, 2]"]),
        (b"a", b"\xff", ["-61", "+ff"]),
        (b"x\n" * 9 + b"a", b"x\n" * 9 + b"b", ["@6 unchanged lines", *[" x"] * 3, "-a", "+b"]),
    ],
)
def test_every_difference_is_visible(old: bytes | None, new: bytes, rows: list[str]) -> None:
    assert [SIGNS[row.kind] + row.text for row in diff(old, new)] == rows


@pytest.mark.parametrize("new", [b"b\n" * 20_000, b"b" * 2**20, b"[" * 9_000 + b"]"], ids=len)
def test_a_large_difference_is_cut_and_says_so(new: bytes) -> None:
    rows = diff(b"[]", new)
    assert rows[-1].text == "The rest is too long to show."
    assert sum(len(row.text) + 1 for row in rows) < 210_000
