"""A shell's `>&-` or `2>&-` leaves Python with None in place of the stream. Scripts use that to
silence a command, so only the loss of data is an error."""

import sys

import pytest

from tests.support.cli import Cli, make_task
from tests.unit.cli.test_bad_input import one_line

WARNING = "warning: standard output is closed, so the output is discarded\n"


@pytest.fixture
def closed(monkeypatch, capsys):
    cli = Cli(monkeypatch, capsys)
    cli.client.replies |= {"kv.put": 7, "blobs.stream": [b"x"], "blobs.download": 1}
    cli.client.replies["tasks.list"] = [make_task("t1"), make_task("t2")]

    def run(line, streams=("stdout",)):
        with monkeypatch.context() as patch:
            for name in streams:
                patch.setattr(sys, name, None)
            return cli(*line.split())

    return run


@pytest.mark.parametrize("line", ["--version", "kv put k v", "task list"])
def test_text_is_discarded_with_one_warning(closed, line):
    result = closed(line)
    assert (result.code, result.err) == (0, WARNING)


@pytest.mark.parametrize("line", ["kv put k v -o json", "task list -o json", "blob get b -"])
def test_lost_data_is_an_error(closed, line):
    assert one_line(closed(line), 1) == "error: standard output is closed\n"


def test_a_command_without_output_has_no_warning(closed):
    result = closed("blob get b file")
    assert (result.code, result.err) == (0, "")


@pytest.mark.parametrize(
    ("line", "code"), [("kv put k v", 0), ("task list --limit 1", 0), ("kv put k", 2)]
)
def test_a_closed_standard_error_changes_no_exit_code(closed, line, code):
    assert closed(line, ("stdout", "stderr")).code == code
