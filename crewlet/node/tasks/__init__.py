"""Reads, cancels and times the tasks that have an id (docs/internals/adr/0037).

`state` decides a task's state, and `service` answers callers on any node. The seat's owner decides
cancels and expiries in `owner`, and `ending` records them. `timers` acts on the times in
`crewlet.node.timer_rows`. `sweep` erases the rows of all work that is not among the `open_work`.
"""
