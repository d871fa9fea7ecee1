"""A program with the work that release 0.4.0 introduced, for `test_upgrade_level9.py`.

Both builds run these files, so they use only what 0.4.0 has."""
