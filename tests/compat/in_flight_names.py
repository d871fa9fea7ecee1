"""Names the stored data of the frozen declarations, as their errors ask a user to do.

The files themselves must not change, because operators' recorded decisions apply to one file. So
each remedy is applied when its module is compiled."""

from __future__ import annotations

import sys
from importlib.machinery import ModuleSpec, SourceFileLoader
from importlib.util import spec_from_file_location
from pathlib import Path
from types import CodeType

# By module: the text before each declaration's closing parenthesis, and the argument to add.
_NAMES = {
    "in_flight_frameworks": [
        ('user_approvals=["buy"]', 'conversations="frameworks/assist"'),
    ],
    "in_flight_level9": [
        ('@agent.subscribe("parcels"', 'subscription="ship@level9"'),
        ("every_ms=3_600_000", 'name="digest"'),
        ('user_approvals=["buy"]', 'conversations="level9/shop"'),
        ("secret=SECRET", 'name="github/level9/triage"'),
    ],
    "in_flight_level10": [
        ("@chat_task(agent", 'conversations="level10/remember"'),
        ('@notifiers.subscribe("events"', 'subscription="notify@notifiers"'),
    ],
    "in_flight_level14": [
        ('@first.schedule("@yearly"', 'name="audit"'),
        ('@second.schedule("@yearly"', 'name="inspect"'),
    ],
}


class _Loader(SourceFileLoader):
    def get_code(self, fullname: str) -> CodeType:
        source = Path(self.path).read_text("utf-8")
        for arguments, name in _NAMES[fullname.rpartition(".")[2]]:
            assert source.count(f"{arguments})") == 1, arguments
            source = source.replace(f"{arguments})", f"{arguments}, {name})")
        return compile(source, self.path, "exec", dont_inherit=True)


class _Finder:
    @staticmethod
    def find_spec(name: str, *_: object) -> ModuleSpec | None:
        package, _, module = name.rpartition(".")
        if package != __package__ or module not in _NAMES:
            return None
        path = str(Path(__file__).with_name(f"{module}.py"))
        return spec_from_file_location(name, path, loader=_Loader(name, path))


def name_stored_data() -> None:
    """Call this before a frozen module is imported. It has no effect on other modules."""
    if _Finder not in sys.meta_path:
        sys.meta_path.insert(0, _Finder)
