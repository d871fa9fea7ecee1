"""Schedules: tasks and workflows that start at due times.

The core knows neither cron nor time zones. The leader computes due times
(`coord.node.runtime.schedules`), and `firing` checks them against the schedule's position, which
only moves forward. The position and the run change in one command, so a due time starts one run."""
