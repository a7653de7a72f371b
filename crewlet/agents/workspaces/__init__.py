"""Git checkouts for turns, and the sandbox (docs/reference/workspaces.md)."""
