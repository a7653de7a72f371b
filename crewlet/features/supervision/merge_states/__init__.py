"""Shows whether each open item merges by itself, will ask or is held, and what changes that.

reading.py reads an item's lineage, outlook.py gives its state, and cache.py keeps that. effects.py
describes a change, and notices.py posts it in the chat or on the forge where a person caused it.
"""
