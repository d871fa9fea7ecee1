"""An empty option that a release treated as not given still is, unless it could widen a change."""

import json
from pathlib import Path

import pytest

from tests.support import empty_options
from tests.support.old_build import RELEASES, extract, why_missing
from tests.unit.cli.test_bad_input import REMOTE, is_argument, option_of
from tests.unit.cli.test_empty_selectors import CONNECTION, is_text

# Without the value, these act on something else, or on more.
NEWLY_REFUSED = {
    "coord blob delete --task",
    "coord blob delete --workflow",
    "coord deployment move --task",
    "coord deployment move --workflow",
    "coord schedule backfill --to",
    "coord task claim --queue",  # 0.7.0 left the refusal to the cluster
    "coord token create --node",
    "coord token create --user",
    "coord workflow upgrade --state",
}


def command_lines():
    lines = {}
    for command in REMOTE:
        for name, (info, kind, required) in command.parameters.items():
            option = [] if is_argument(info) else [option_of(name, info)]
            good = command.good()
            if is_text(kind) and not (required or name in CONNECTION or set(option) & set(good)):
                title = f"{command.path} {''.join(option) or name.upper()}"
                lines[title] = (good, [*good, *option, ""])
    return lines


@pytest.mark.slow
@pytest.mark.parametrize(
    ("release", "refused"),
    [("0.7.0", NEWLY_REFUSED), pytest.param("0.8.0", set(), marks=pytest.mark.long)],
)
def test_empty_options_that_stood_for_their_defaults_still_do(release, refused, tmp_path: Path):
    if why := why_missing(RELEASES[release]):
        pytest.skip(why)
    lines, build = command_lines(), extract(RELEASES[release], tmp_path)
    before = json.loads(build.run(empty_options.__file__, json.dumps(lines)))
    now = empty_options.outcomes(lines)
    defaults = [name for name, outcome in before.items() if outcome == "default"]
    assert len(defaults) > 100
    changed = {name: now[name] for name in defaults if now[name] != "default"}
    assert changed == dict.fromkeys(refused, "refused")
