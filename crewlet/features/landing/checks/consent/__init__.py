"""Takes a person's `automerge`, refusal or stop, and shows what stands against a merge.

`automerge` is an approval in advance: the work merges when it passes its check. This folder has the
commands, and the hooks that the rest of the node calls. ../recording/ stores what people did,
../lineage/ reads it before a merge, and ../machine/consent.py decides what it means.
"""
