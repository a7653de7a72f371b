"""The way from an item or an issue to its merge, on a whole node with real git.

`make test` runs these stories, so they wait only for conditions and need neither root nor a
sandbox. The node runs in the test's process, where mutants reach it.
"""
