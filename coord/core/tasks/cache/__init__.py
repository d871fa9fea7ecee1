"""The rows of the result cache, and how tasks store and reuse results."""
