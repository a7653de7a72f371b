"""A node: one process that runs a company, or its share of the company in a fleet.

Begin with `node`, which starts and stops everything. `core` and `parts` build what it starts, and
`features` lists the features. The folders:

- `seats/`, `revisions/`: builds, pauses and retires seats; the versions of the company file.
- `tasks/`, `calls/`: a task's state, cancel and delay; `Node.request`, which waits for it.
- `verbs/`: the admin commands that the node answers on its socket.
- `webhooks/`, `serving/`: the ports and what arrives there; the API and the live stream.
- `stores/`: opens the event store and the state logs.
- `console/`, `process/`, `doctor/`: what `crewlet up` and `crewlet doctor` need.

It may import any package but `cli` and `testing`. No feature imports it.
"""

from crewlet.node.node import Node

__all__ = ["Node"]
