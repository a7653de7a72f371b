"""Records a turn that has ended, and tells the broker what becomes of its messages.

From `crewlet.turns` it may import only `contract/`, `inquiries/`, `ledger/`, `messages/`, `runs/`
and the top-level modules.
"""
