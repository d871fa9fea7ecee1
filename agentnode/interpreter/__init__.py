"""Everything that depends on the internals of Python or of a library: frames, closures, code
objects, private attributes and patches.

Each function answers one question, and none knows about runs or journals. Callers may keep and
compare a frame or a code object that they get from here, but not look inside it."""
