"""The threads and processes that an attempt starts, which may outlast its handler."""
