"""Records the facts for a merge that the tracker lacks: origins of work, and acts in chats.

A lead files an item from a chat, and a person then writes "stop" there. To hold that item's merge,
the node must know the chat that it came from (an `Origin`) and that the person wrote (an `Act`).
recorder.py writes both to the rows of ../storage/acts.py, and ../lineage/ reads them.
"""
