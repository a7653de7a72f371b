"""Stores the facts for a merge that the tracker lacks: origins of work, and acts in chats.

A lead files an item from a chat, and a person then writes "stop" there. To hold that item's merge,
the node must know the chat that it came from (an *origin*) and that the person wrote (a *mark*).

recorder.py writes origins and marks, and
storage/landings.py has their rows. `lineage` reads them.
"""
