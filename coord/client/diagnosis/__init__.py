"""Why a run has failed or is held up, across its children and workflows. The command line, the
dashboard and the MCP server share this. It is not public API."""
