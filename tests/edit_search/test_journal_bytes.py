"""The worker's shortcut for keys writes the same journals as their definition."""

import re

import pytest

from agentnode.replay.journal.slots import Address, Note
from coord.client.journal import Journal
from coord.common.journal_keys import HINT_MARK
from tests.edit_search.search import Search, programs
from tests.edit_search.source import remove_files


def defined_key(address, note=Note.NONE, token=0):
    shown = f"{address.label} ({note})" if note else address.label
    counts = ",".join(map(str, address.counts))
    fields = note, str(token or ""), address.kind, "01"[address.named], counts
    return shown + HINT_MARK + ";".join(fields + address.hints[:-1]) + address.hints.marks


async def writes_of_the_corpus():
    found, write = [], Journal.write

    def recording(self, task, items, **options):
        found.extend((name, task.task_id, *item) for item in items)
        return write(self, task, items, **options)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Journal, "write", recording)
        for name, program in programs().items():
            if name.startswith("corpus."):
                await Search(program).fresh_run("approve")
    return [re.sub("[0-9a-f]{32}", "RANDOM ID", repr(one)) for one in found]


@pytest.mark.slow
async def test_the_corpus_records_the_same_bytes_without_the_shortcut(monkeypatch, request):
    request.addfinalizer(remove_files)
    actual = await writes_of_the_corpus()
    monkeypatch.setattr(Address, "key", defined_key)
    assert len(actual) > 50
    assert actual == await writes_of_the_corpus()
