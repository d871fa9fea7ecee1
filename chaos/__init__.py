import coord  # noqa: F401 - refuses an older Python before it meets newer syntax
