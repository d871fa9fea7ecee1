"""The work of the basic operations, counted instead of timed, so that a busy machine gives the same
figures as an idle one."""
