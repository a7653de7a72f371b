"""Erases a conversation from the broker and from each node (docs/internals/adr/0045).

An erasure is a stored row, which each node watches. One node leads it, and does the work in the
broker. If that node dies, any other takes over.

| stage     | who           | does                                                             |
|-----------|---------------|------------------------------------------------------------------|
| `running` | each node     | stops the conversation's turns, and records that in the row      |
|           | the leader    | stores the ids of its messages, turns and questions (`survey`)   |
|           | the leader    | deletes what the broker has under those ids (`shared`, `logs`)   |
| `waiting` | each node     | erases its own files, also after it was off                      |
| `done`    |               | the row keeps the result for a day                               |

`requests` begins an erasure, `service` and `leader` carry it out, and `row` stores it. `index` says
which events and rows a search must read. Features add an `Eraser` of `crewlet.framework`. Of
`crewlet.node`, this package may import `tasks` and `core`.
"""
