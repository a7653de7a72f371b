"""A seat's open questions to colleagues, and the callers who wait for the answer.

Of `turns`, it may import `contract`, `ledger`, `runs` and the files beside it.
"""
