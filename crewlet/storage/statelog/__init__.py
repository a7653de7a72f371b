"""Replicated state: one ordered log per domain, applied by each data node to its own SQLite.

A domain is one kind of data, such as the tracker or the pages. Begin with `domain`, which says what
one must provide, and `service`, which routes reads and writes. `copy/` keeps a node's copy current,
`sqlite/` stores it, and `search/` indexes it. `holders/` serves nodes without a copy, and
`retention/` trims the logs. Most top-level modules are types, and decisions without I/O.
"""
