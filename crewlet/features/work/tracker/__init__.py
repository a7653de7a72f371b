"""The tracker: work items with comments, links, history and cost, on one state log.

Begin with `operations`, which the commands, routes and tools all call. `writes/` appends records to
the log and applies them to SQLite, and `reads/` queries those tables. `agents/` has a model's tools
and briefing, and `costs/` adds up what an item's turns have cost. The top-level modules are the
types and rules that they share.
"""
