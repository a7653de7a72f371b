"""Git checkouts for turns, and the sandbox for their processes (docs/guide/workspaces.md)."""

from crewlet.workspaces.turn import Workspace, sandboxed, workspace_for

__all__ = ["Workspace", "sandboxed", "workspace_for"]
