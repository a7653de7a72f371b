"""A seeded simulation of one state log under faults, for `crewlet simulate`.

One scenario and one set of invariants run on two kinds of nodes: `core_node` drives the pure
decisions without asyncio or SQLite, and `real_node` runs the product's own replica.
"""
