"""What a person can say about a lineage, and what they are shown of it.

service.py and verbs.py take `automerge` and a no, and comments.py takes a comment's last line.
watch.py renews a waiting request after words, and outdated.py refuses a yes to the earlier one.
"""
