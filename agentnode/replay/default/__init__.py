"""The default replay rules: docs/reference/default-replay.md.

They are frozen. Fix faults here, and add nothing. `agentnode.replay.strict` imports none of this.
"""
