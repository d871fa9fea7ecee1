"""The table of task options, shared by the client, the SDK, the CLI and workflow files."""
