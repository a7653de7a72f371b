"""Does the work of a turn: the model loop, agent programs, the code of a user, and tools.

`build` makes a seat's handler from the company file. For a model, that is `handler`, which runs
`loop`. The folders:

- `handlers/`, `programs/`: a user's function or command; Claude Code and its like.
- `models/`, `conversation/`: calls to providers; the log of what was said and done.
- `tools/`, `calls/`: a seat's MCP servers; whether one call is made, and its result.
- `mcp_server/`: offers the seat's tools to a program.
- `workspaces/`, `gateway/`, `processes/`: checkouts and the sandbox; its way out; children.
- `trust/`, `stops/`: what an outsider's turn may not use; when a turn must end.
- `advice/`: warnings for `check` and `doctor`.

It may import `turns` and the layers below. `ports` declares what it needs from features.
"""
