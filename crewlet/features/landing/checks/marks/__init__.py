"""What the node stores of a lineage, because the tracker does not have it.

declared.py says which acts of people are harmless. recorder.py stores where filed items and
questions come from, and who has acted in a conversation. store.py has those rows.
"""
