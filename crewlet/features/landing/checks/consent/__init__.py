"""Takes a person's `automerge`, refusal or stop, and shows what stands against a merge.

`automerge` is a yes in advance: the work merges when it passes. This folder has the commands and
hooks. `marks` stores those acts, `lineage` reads them, and machine/consent.py judges them.
"""
