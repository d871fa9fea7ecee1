"""An empty option that the last release treated as not given still is, unless it is an ID."""

import json

import pytest

from tests.support import empty_options
from tests.unit.cli.test_bad_input import REMOTE, is_argument, option_of
from tests.unit.cli.test_empty_selectors import CONNECTION, IDS, is_text


def command_lines():
    lines = {}
    for command in REMOTE:
        for name, (info, kind, required) in command.parameters.items():
            option = [] if is_argument(info) else [option_of(name, info)]
            good, skipped = command.good(), IDS | set(command.good())
            if is_text(kind) and not (required or name in CONNECTION or set(option) & skipped):
                title = f"{command.path} {''.join(option) or name.upper()}"
                lines[title] = (good, [*good, *option, ""])
    return lines


@pytest.mark.long
def test_empty_options_that_stood_for_their_defaults_still_do(old):
    lines = command_lines()
    before = json.loads(old.run(empty_options.__file__, json.dumps(lines)))
    now = empty_options.outcomes(lines)
    defaults = [name for name, outcome in before.items() if outcome == "default"]
    assert len(defaults) > 100
    assert {name: now[name] for name in defaults if now[name] != "default"} == {}
