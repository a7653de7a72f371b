"""Git checkouts for turns, and the sandbox for their processes (docs/guide/workspaces.md)."""

from crewlet.workspaces.turn import sandboxed, workspace_for
from crewlet.workspaces.workspace import Workspace

__all__ = ["Workspace", "sandboxed", "workspace_for"]
