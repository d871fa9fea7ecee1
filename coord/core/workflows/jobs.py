"""The steps of which the evaluation of graphs consists.

Whatever happens to a node is recorded at once; what follows from it is a job. Jobs are done right
after the request that has caused them, so that the next task is ready when the next request is
handled. Each entry does a bounded number of steps. The rest is stored, and later entries go on with
it."""

from __future__ import annotations

from enum import IntEnum


class JobKind(IntEnum):
    """The numbers are stored."""

    START = 1  # open the nodes that come after nothing, from the root number `at` on
    OPEN = 2  # open one node
    RESOLVE = 3  # decide the edges that begin at a node, from number `at` on
    FILL = 4  # make further tasks of a map
    REPEAT = 5  # do a loop once more
    CLOSE = 6  # all nodes that a task has added have ended; `at`: its number, in a map
    STOP = 7  # cancel what is open, from `node` on
    STOP_ITEMS = 8  # cancel the tasks of a map, from number `at` on
    STOP_CHILD = 9  # cancel the workflow that a node waits for
    CHILD_ENDED = 10  # the workflow that a node waits for, whose serial is `at`, has ended
    UNDO = 11  # begin or go on with the compensation
    PAUSE = 12  # take ready tasks out of their queues, from `node` on
    PAUSE_ITEMS = 13
    RESUME = 14  # put them back, and open what has waited, from `node` on
    RESUME_ITEMS = 15
    SET_ASIDE = 16  # a task, whose serial is `at`, waits again though its workflow is halted
    FORGET = 17  # remove a workflow whose retention is over
    DROP = 18  # skip the nodes that the task of an ended node has added, from number `at` on
    COMPLETE = 19  # all nodes of a workflow have ended
    HANDLERS = 70  # start the next handler of a workflow that has ended
    GATHER = 60  # gather the lists of a map from the cursor `at` on, and then open it
    REOPEN_CHILD = 30  # resume the workflow that a node of a resumed workflow waits for
    REDRIVE = 31  # retry dead tasks that wait for a decision, also in children, from `node` on
    REDRIVE_ITEMS = 32
    OFFER = 33  # offer unread signals to the waits of child workflows, from `node` on
    OFFER_ITEMS = 34
    CONTINUE = 35  # a resumed workflow has got the turn at its concurrency key
