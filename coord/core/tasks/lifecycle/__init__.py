"""The four entrances through which every task passes, whichever domain acts on it.

- `admitting.admit` creates a task.
- `readmitting.readmit` gives it fresh attempts: a retry, a redrive or a restart.
- `waking.wake` ends a suspension.
- `ending.end` completes it, fails it or cancels it.

A rule for tasks belongs in one of these. `origins` lists the deliberate exemptions."""
