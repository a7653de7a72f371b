"""`crewlet up` in a terminal: its start, its greeting and its output.

Of `node`, it may import `process`, `revisions` and the files beside it.
"""
