"""The work of a step and of a write, counted instead of timed, so that a busy machine gives the
same figures as an idle one."""
