"""A fleet of Claude Code, Codex or other ACP agents: `scripts/example coding-agents`.

Read jobs.py first, and then turns.py. They use process.py and proxy.py. The other files are the
command line and the stand-ins that let the example run without an account."""
