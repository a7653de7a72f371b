"""Lets a model work on code: tools for its checkout (docs/reference/workspaces.md)."""
