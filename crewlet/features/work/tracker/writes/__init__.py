"""The tracker's writes: from checked arguments to a record, and from a record to rows.

Of `tracker`, it may import the files beside it.
"""
