"""The completion ledger, which keeps a finished turn from running again.

It imports nothing else of `turns`.
"""
