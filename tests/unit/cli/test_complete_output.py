"""Output that is cut off fails each of the three programs, with one line on standard error."""

import os
import subprocess
import sys

import pytest

from coord.common.terminal.stdout import complete_output

# A limit on the size of files stands in for a full disk.
LIMITED = """import resource, sys
{imports}
resource.setrlimit(resource.RLIMIT_FSIZE, (5, 5))
sys.argv[1:] = ["--version"]
{call}
"""
PROGRAMS = {
    "coord": ("import coord.cli.app; from coord.cli.main import main", "main()", 1),
    "chaos": ("from chaos.cli import main", "main()", 2),
    "agentnode": (
        "import typer; from agentnode.process.options import show",
        "sys.argv[1:] = []; typer.run(lambda: show('the report of a replay'))",
        2,
    ),
}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("program", "unbuffered"), [*[(name, "1") for name in PROGRAMS], ("coord", "")]
)
def test_a_full_disk_is_an_error(program, unbuffered, tmp_path):
    imports, call, code = PROGRAMS[program]
    with (tmp_path / "out").open("wb") as out:
        done = subprocess.run(
            [sys.executable, "-B", "-c", LIMITED.format(imports=imports, call=call)],
            env=os.environ | {"PYTHONUNBUFFERED": unbuffered},
            stdout=out,
            stderr=subprocess.PIPE,
            text=True,
            check=False,
        )
    assert (done.returncode, (tmp_path / "out").stat().st_size) == (code, 5)
    assert done.stderr.endswith(": file too large\n")
    assert done.stderr.count("\n") == 1


@pytest.mark.parametrize("own_error", [False, True])
def test_output_that_is_still_buffered_is_written_before_the_end(monkeypatch, own_error):
    reader, writer = os.pipe()
    os.close(reader)

    def command():
        with complete_output():
            sys.stdout.write("short")
            if own_error:
                raise KeyError

    with open(writer, "w") as stream, monkeypatch.context() as patch:  # closing must not fail
        patch.setattr(sys, "stdout", stream)
        with pytest.raises(KeyError if own_error else BrokenPipeError):
            command()
