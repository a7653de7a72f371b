"""Settles a turn that has ended, and records it.

Of `turns`, it may import `contract`, `inquiries`, `ledger`, `messages`, `runs` and the files beside
it.
"""
