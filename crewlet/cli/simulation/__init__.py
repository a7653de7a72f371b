"""`crewlet simulate`: runs a fleet with seeded faults, in virtual time.

From `crewlet.cli` it may import only `common/`.
"""
