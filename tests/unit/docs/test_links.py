"""Every link resolves, every page is in the index and in the site's navigation, and the addresses
in the last release's messages keep working."""

from __future__ import annotations

import os
import re
import subprocess
import sys
import tomllib
from collections import Counter
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from urllib.parse import unquote

import pytest

from scripts.lib import llms_txt
from tests.support.old_build import LAST_COMMIT, why_missing

ROOT = Path(__file__).resolve().parents[3]
DOCS = ROOT / "docs"
NOT_SOURCES = {
    "__pycache__",
    "build",
    "coord_store.egg-info",
    "dist",
    "node_modules",
    "out",
    "site",
}
FENCE = re.compile(r"^ *(`{3,}).*?^ *\1 *$", re.M | re.S)
CODE = re.compile(r"`[^`\n]*`|^ {4,}[^\n\[]*$", re.M)
LINK = re.compile(r"\]\(([^)\s]+)[^)]*\)|^\[[^\]\n]+\]: +(\S+)", re.M)
NAMED_PAGE = re.compile(r"(?<![\w/.-])docs/[\w/-]+\.md(?:#[\w-]+)?")


def files_in(root: Path) -> Iterator[Path]:
    for folder, folders, names in os.walk(root):
        folders[:] = [one for one in folders if one not in NOT_SOURCES and one[0] != "."]
        yield from (Path(folder, name) for name in names)


def links(page: Path) -> list[str]:
    """Return the targets of the page's links and images, except those of other sites."""
    prose = CODE.sub("", FENCE.sub("", page.read_text("utf-8")))
    targets = (inline or defined for inline, defined in LINK.findall(prose))
    return [target for target in targets if not re.match(r"[a-z]+:", target)]


@cache
def anchors(page: Path) -> set[str]:
    """Return the anchors of the page's headings, as GitHub derives them."""
    headings = re.findall(r"^#{1,6} +(.+?) *$", FENCE.sub("", page.read_text("utf-8")), re.M)
    slugs = Counter(re.sub(r"[^\w -]", "", one.lower()).replace(" ", "-") for one in headings)
    return {*slugs, *(f"{slug}-{n}" for slug, count in slugs.items() for n in range(1, count))}


def resolves(target: str, folder: Path, page: Path, within: Path) -> bool:
    name, _, anchor = unquote(target).partition("#")
    path = (folder / name).resolve() if name else page
    if not path.exists() or not path.is_relative_to(within):
        return False
    return not anchor or path.suffix != ".md" or anchor in anchors(path)


def broken_links(root: Path) -> list[str]:
    """A page of the manual may only link within docs/, because the site has nothing else."""
    docs = root / "docs"
    return [
        f"{page.relative_to(root)}: {target}"
        for page in files_in(root)
        if page.suffix == ".md"
        for target in links(page)
        if not resolves(target, page.parent, page, docs if page.is_relative_to(docs) else root)
    ]


def broken_mentions(root: Path) -> list[str]:
    """Return the pages that messages, comments and docstrings name, but that do not exist.

    Tests also name temporary files, so only their module docstrings count."""
    found = []
    for path in files_in(root):
        if path.suffix in {".py", ".proto", ".toml", ".yaml", ".md", ""}:
            text = path.read_text("utf-8", "replace")
            if path.is_relative_to(root / "tests"):
                text = text.partition('"""\n')[0] if text.startswith('"""') else ""
            named = NAMED_PAGE.findall(text) if "docs/" in text else []
            missing = [one for one in named if not resolves(one, root, path, root)]
            found += [f"{path.relative_to(root)}: {one}" for one in missing]
    return found


def pages() -> list[str]:
    found = (path.relative_to(DOCS).as_posix() for path in DOCS.rglob("*.md"))
    return sorted(name for name in found if name != "README.md")


def released_addresses(commit: str) -> set[str]:
    """Return the pages and anchors that a release's messages and alerts name."""
    command = ["git", "grep", "-hI", "docs/", commit, "--", "agentnode", "chaos", "coord", "deploy"]
    command.append(":!agentnode/replay/default")  # only its modules' docstrings name a page
    return set(NAMED_PAGE.findall(subprocess.check_output(command, cwd=ROOT, encoding="utf-8")))


@pytest.mark.slow
def test_every_link_resolves() -> None:
    assert broken_links(ROOT) == []


@pytest.mark.slow
def test_every_page_that_the_source_names_exists() -> None:
    assert broken_mentions(ROOT) == []


def test_every_page_is_in_the_index_once() -> None:
    rows = re.findall(r"^- \[[^\]]+\]\(([^)]+)\)", (DOCS / "README.md").read_text("utf-8"), re.M)
    assert sorted(rows) == pages()


def test_every_page_is_in_the_navigation_once() -> None:
    listed = re.findall(r"^ +- (?:.+: )?(\S+\.md)$", (ROOT / "mkdocs.yml").read_text("utf-8"), re.M)
    assert sorted(listed) == sorted(["README.md", *pages()])


@pytest.mark.slow
def test_the_addresses_in_the_last_release_s_messages_still_work() -> None:
    if reason := why_missing(LAST_COMMIT):
        pytest.skip(reason)
    addresses = released_addresses(LAST_COMMIT)
    assert "docs/operations/alerts.md#coordnoleader" in addresses
    assert [one for one in sorted(addresses) if not resolves(one, ROOT, ROOT, ROOT)] == []


@pytest.mark.parametrize("url", [None, "https://example.org/coord/"])
def test_llms_txt_links_to_the_markdown_of_every_page(tmp_path: Path, url: str | None) -> None:
    config = {"docs_dir": DOCS, "site_dir": tmp_path, "site_name": "coord", "site_url": url}
    llms_txt.on_post_build(config)
    text = (tmp_path / "llms.txt").read_text("utf-8")
    assert text.startswith("# coord\n\n> coord is ")
    listed = re.findall(rf"^- \[.+\]\({url or ''}(\S+)\)(?:: \S|$)", text, re.M)
    assert listed[0] == "guides/local-cluster.md"
    assert "guides/local-cluster.md): Install coord" in text
    assert sorted(listed) == pages()
    assert all((tmp_path / one).read_bytes() == (DOCS / one).read_bytes() for one in listed)


def test_every_dependency_has_a_reason() -> None:
    project = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))["project"]
    extras = [one for extra in project["optional-dependencies"].values() for one in extra]
    names = {re.split(r"[^\w.-]", one)[0] for one in [*project["dependencies"], *extras]}
    explained = set(re.findall(r"`([^`]+)`", (DOCS / "internals/decisions.md").read_text("utf-8")))
    assert {name for name in names - explained if not name.startswith("types-")} == set()


def test_planted_broken_links_are_found(tmp_path: Path) -> None:
    broken = ["gone.md", "b.md#gone", "#gone", "b.md#comment", "b.md#a-b-2", "../code.py", "x.png"]
    sound = ["b.md", "b.md#a-b", "b.md#a-b-1", "#top", "https://example.org/gone.md"]
    (tmp_path / "docs").mkdir()
    (tmp_path / "docs/b.md").write_text("# A `b`\n```sh\n# comment\n```\n## A b?\n")
    text = "".join(f"- A [wrapped\n  `link`]({target}).\n" for target in [*sound, *broken])
    (tmp_path / "docs/a.md").write_text(f"# Top\n`f[0](x)`\n{text}\n[name]: lost.md\n")
    (tmp_path / "code.py").write_text("# See docs/b.md#a-b, docs/b.md#gone and docs/gone.md.\n")
    assert broken_links(tmp_path) == [f"docs/a.md: {one}" for one in [*broken, "lost.md"]]
    assert broken_mentions(tmp_path) == ["code.py: docs/b.md#gone", "code.py: docs/gone.md"]


@pytest.mark.long
def test_the_site_builds_without_warnings(tmp_path: Path) -> None:
    pytest.importorskip("mkdocs", reason="install the docs extra")
    command = [sys.executable, "-m", "mkdocs", "build", "--strict", "--site-dir", str(tmp_path)]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    assert "<table>" in (tmp_path / "reference/limits/index.html").read_text("utf-8")
    assert "(reference/sdk.md)" in (tmp_path / "llms.txt").read_text("utf-8")
