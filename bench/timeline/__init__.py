"""The time of each step of a durable write, from moments recorded in a client, a leader and its
followers.

    .venv/bin/python -m bench.timeline [PUTS]

Three nodes run as usual, except that some of their methods record when they begin or end, on the
clock that all processes of a machine share. One caller puts one small value after another. The
table has the median of each step, on the path through the follower that acknowledged first.
Recording a moment takes about a microsecond. Nothing else should run on the machine.
"""

from coord.common.grpc_io import poll_in_place

poll_in_place()  # before any module here imports gRPC
