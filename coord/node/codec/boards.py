"""Boards: requests to commands, replies to responses."""

from __future__ import annotations

from typing import Final

from google.protobuf.message import Message

from coord.core.base.levels import BOARDS_LEVEL
from coord.core.boards.commands import BoardWritten, WriteBoard
from coord.core.boards.watches import WatchBoard
from coord.core.journal.calls import Recorded
from coord.node.codec.compressed import Compressible
from coord.node.codec.lookup import Lookup
from coord.node.codec.row import Kind, row_of
from coord.node.codec.tasks.journal_entries import call_in, recorded_message
from coord.pb import board_pb2 as pb
from coord.pb.journal_pb2 import JournalEntry


class BoardKind(Kind):
    """The commands about boards."""

    WRITE_BOARD = 400
    WATCH_BOARD = 401


def _write(m: pb.WriteBoardRequest) -> WriteBoard:
    version = m.expected_version if m.HasField("expected_version") else None
    return WriteBoard(
        m.board,
        m.workflow_id,
        m.key,
        m.value,
        m.delete,
        m.clear,
        version,
        call_in(m),
        m.is_update,
        m.expected,
    )


def _written(command: WriteBoard, reply: BoardWritten | Recorded, lookup: Lookup) -> Message:
    if isinstance(reply, BoardWritten):
        return pb.WriteBoardResponse(**reply._asdict())
    assert command.call is not None
    recorded = recorded_message(command.call, reply.number, lookup)
    return pb.WriteBoardResponse(recorded=recorded or JournalEntry())


ROWS: Final = (
    row_of(
        BoardKind.WRITE_BOARD,
        WriteBoard,
        _write,
        _written,
        level=BOARDS_LEVEL,
        compressible=Compressible("", "value"),
    ),
    row_of(BoardKind.WATCH_BOARD, WatchBoard, level=BOARDS_LEVEL),
)
