"""A conversation's log: what a seat was told, what it did, and what its model remembers.

Rows are only appended, under the seat's lease. So a turn that is cut off goes on from them, on
any node. Read the files in this order:

1. `rows` and `log_store`: what is stored, and how (ADR 22).
2. `origins`: which log a turn belongs to.
3. `memory/`: what the rows add up to, and what a model is shown of them.
4. `compaction`: shortens a log that approaches the model's context size.
5. `transcripts/`: packs the rows of finished turns.
6. `logged_turn` and `turn_entries`: one turn's rows, as a person reads them.
7. `handed`: the one exception to appending, by which an erasure edits what a model was handed.

`agents/calls/session.py` uses these in a turn.
"""
