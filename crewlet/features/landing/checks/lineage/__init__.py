"""Reads the lineage of work: where it comes from, and what people have done there.

places.py follows a landing back to all its items and conversations, and reader.py finds the acts
in each. machine/consent.py decides what they mean for the work.
"""
