"""The completion ledger, which keeps a finished turn from running again.

It may import nothing else from `crewlet.turns`.
"""
