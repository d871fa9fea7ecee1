"""The detection of changed code: `guard` compares a replay with the `past`, and parks its run."""
