"""Decides when a turn may start: a seat's `rate`, and the line of waiting turns.

Of `turns`, it may import the files beside it.
"""
