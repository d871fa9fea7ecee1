"""The reference model of ordered keys: docs/reference/keys.md, with plain lists."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass
class Member:
    """A task or a workflow. `state`: "live", "failed" or "over"."""

    name: str
    key: str
    blocking: bool
    state: str = "live"
    has_turn: bool = False
    started: bool = False

    @property
    def in_line(self) -> bool:
        return self.state == "live" or (self.state == "failed" and self.blocking)


class KeyModel:
    """The members in submission order. `limits`: so many of each key have a turn at a time."""

    def __init__(self, limits: dict[str, int]) -> None:
        self.limits = limits
        self.members: dict[str, Member] = {}

    def add(self, name: str, key: str, *, blocking: bool) -> None:
        self.members[name] = Member(name, key, blocking)
        self._pass_turns(key)

    def end(self, name: str, *, failed: bool) -> None:
        member = self.members[name]
        member.state = "failed" if failed else "over"
        member.has_turn = member.has_turn and member.in_line
        self._pass_turns(member.key)

    def retry(self, name: str) -> None:
        """It takes the turn of the newest holder, if that is newer and has not started."""
        member, names = self.members[name], [*self.members]
        was_in_line, member.state = member.in_line, "live"
        holders = [one for one in self._line(member.key) if one.has_turn]
        if not was_in_line and len(holders) == self.limits[member.key]:
            newest = holders[-1]
            newest.has_turn = newest.started or names.index(newest.name) < names.index(name)
        self._pass_turns(member.key)

    def may_run(self) -> set[str]:
        return {name for name, one in self.members.items() if one.has_turn and one.state == "live"}

    def _line(self, key: str) -> list[Member]:
        return [one for one in self.members.values() if one.key == key and one.in_line]

    def _pass_turns(self, key: str) -> None:
        line = self._line(key)
        for one in line:
            one.has_turn = one.has_turn or sum(each.has_turn for each in line) < self.limits[key]
