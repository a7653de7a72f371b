"""The words that running turns have written so far.

It imports nothing else of `turns`.
"""
