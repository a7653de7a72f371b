"""Finds all that people have said or done about a branch's work, before the node merges it.

A person may write "do not merge" on the goal above an item, or in the chat in which the item was
filed. So the node reads the work's whole lineage: each item and conversation that it descends from.

ancestors.py follows a branch back to all of these, and reader.py lists the acts in each, as `Act`s.
read_cache.py reads each record once. machine/consent.py decides what they mean for the work.
"""
