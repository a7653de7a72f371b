"""`crewlet undo` takes an item's merged work out of the base again.

1. revert.py finds the merges and makes their revert, and preview.py describes it for a person.
2. starting.py pushes the revert and stores its landing, with the command as its approval. That
   write decides: after a crash, either the undo goes on by itself or it has not begun.
3. From there, checks/ and forge/ treat it as any other work, under an item of its own.
4. checks/people/undone.py notes the undo on the items, where it counts as a refusal.

watch.py notices a revert that was made with git. checks/turn/reapply.py gives a reopened item its
work back.
"""
