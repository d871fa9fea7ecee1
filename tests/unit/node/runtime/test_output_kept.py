"""What is kept of the output of tasks, and what goes when there is no room."""

from __future__ import annotations

from coord.node.runtime.output.kept import ATTEMPT_BYTES, CHUNK_BYTES, Chunk, KeptOutput, Ring


def numbered(*numbers: int, size: int = 1) -> list[Chunk]:
    return [(number, b"x" * size) for number in numbers]


def kept_numbers(ring: Ring | None) -> list[int]:
    """The numbers of the chunks that a ring still has."""
    assert ring is not None
    found, number = [], 0
    while (after := ring.behind(number, 1))[0]:
        number = after[1]
        found.append(number)
    return found


def room_for(tasks: int, chunks: int) -> int:
    return tasks * (ATTEMPT_BYTES + chunks * (CHUNK_BYTES + 1))


def test_chunks_that_come_again_change_nothing() -> None:
    kept = KeptOutput()
    kept.add("t1", 5, numbered(1, 2, 3))
    used = kept.used
    kept.add("t1", 5, numbered(2, 3))
    assert kept.used == used
    kept.add("t1", 5, numbered(2, 3, 4, 7))
    assert kept_numbers(kept.find("t1")) == [1, 2, 3, 4, 7]


def test_a_reader_gets_what_is_behind_its_position_in_pieces() -> None:
    ring = Ring(1)
    for number in range(1, 10):
        ring.add(number, b"%d" % number)
    assert ring.behind(6, 100) == ([b"7", b"8", b"9"], 9)
    assert ring.behind(6, 2) == ([b"7", b"8"], 8)
    assert ring.behind(6, 0) == ([b"7"], 7), "a chunk that is larger than the message goes alone"
    assert ring.behind(9, 100) == ([], 9)
    assert ring.behind(20, 100) == ([], 20)


def test_a_task_keeps_its_newest_chunks() -> None:
    kept = KeptOutput(max_task_bytes=room_for(1, 3))
    kept.add("t1", 5, numbered(*range(1, 11)))
    assert kept_numbers(kept.find("t1")) == [8, 9, 10]
    assert kept.used == room_for(1, 3)
    kept.add("t1", 5, numbered(11, size=1_000_000))
    assert kept_numbers(kept.find("t1")) == [11], "the newest one is there, however large"


def test_a_newer_attempt_replaces_the_output_of_an_older_one() -> None:
    kept = KeptOutput()
    kept.add("t1", 5, numbered(1, 2, 3))
    kept.add("t1", 9, numbered(1))
    ring = kept.find("t1")
    assert ring is not None
    assert (ring.token, kept_numbers(ring), kept.used) == (9, [1], room_for(1, 1))
    kept.add("t1", 5, numbered(4))
    assert kept_numbers(kept.find("t1")) == [1]


def test_many_tasks_have_equal_shares() -> None:
    kept = KeptOutput(max_bytes=room_for(10, 4))
    for number in range(1, 101):
        for task in range(10):
            kept.add(f"t{task}", 5, numbered(number))
    assert {len(kept_numbers(kept.find(f"t{task}"))) for task in range(10)} == {4}
    assert kept.used <= room_for(10, 4)


def test_the_output_that_was_added_to_longest_ago_goes_first() -> None:
    kept = KeptOutput(max_bytes=room_for(3, 1))
    for task in (1, 2, 3):
        kept.add(f"t{task}", task, numbered(1))
    assert (len(kept), kept.forgotten) == (3, 0)
    kept.add("t1", 1, numbered(2))
    kept.add("t4", 4, numbered(1))
    assert [kept.find(f"t{task}") is None for task in (1, 2, 3, 4)] == [False, True, False, False]
    assert (kept.forgotten, kept.used) == (2, room_for(3, 1))


def test_a_flood_of_tasks_does_not_exceed_the_room() -> None:
    most = room_for(50, 10)
    kept = KeptOutput(max_bytes=most)
    for task in range(5_000):
        kept.add(f"t{task}", task + 1, numbered(1, size=task % 700))
        assert kept.used <= most
    kept.drop("t4999", 5_000)
    kept.drop("t4999", 5_000)
    kept.clear()
    assert (kept.used, len(kept), kept.forgotten) == (0, 0, 0)
