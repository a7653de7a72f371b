"""Erases a conversation from the broker and from each node (docs/internals/adr/0045).

An erasure is a stored row, which each node watches. One node, its *leader*, does the shared steps.
If that node dies, any other takes over.

| stage     | who           | does                                                             |
|-----------|---------------|------------------------------------------------------------------|
| `running` | each node     | stops the conversation's turns, starts none, and then says so    |
|           | one node      | finds its messages, turns and questions (`survey`), and stores them |
|           | the same node | deletes what the broker has of them (`shared`)                   |
| `waiting` | each node     | erases its own files, also after it was off                      |
| `done`    |               | the row keeps the result for a day                               |

`requests` begins an erasure, `service` carries it out, and `row` stores it. Features add their own
`crewlet.framework.erasure.Eraser`. Of `node`, it may import `tasks` and `core`.
"""
