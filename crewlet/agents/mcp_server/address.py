"""The address of an MCP socket. `crewlet mcp` imports this module, so keep its imports light."""

VARIABLE = "CREWLET_MCP_SOCKET"
"""The environment variable that holds the path of a turn's socket."""

NAME = "mcp.sock"
