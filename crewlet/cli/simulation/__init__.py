"""`crewlet simulate`: runs a fleet with seeded faults, in virtual time.

Of `cli`, it may import `common`.
"""
