"""Takes a seat's messages through one turn, and records how the turn has ended.

A turn is one call of the seat's handler for the waiting messages of one conversation. Begin with
`pipeline`: it passes the messages through the `stages`, and `runner` calls the handler. Features
take part through `hooks`. The folders, in the order in which a turn meets them:

- `pacing/`, `outages/`: whether a turn may start now; whether its provider is down.
- `ledger/`: the record of finished turns, so that none runs twice.
- `messages/`: merges the messages into one input.
- `contract/`: what a handler receives and returns.
- `durable/`, `drafts/`, `notes/`: `turn.step`; the answer so far; a person's notes to the turn.
- `runs/`, `inquiries/`: work that outlasts its turn; questions to colleagues.
- `settling/`: records the outcome.

It imports no agent, feature or node: these hand it their handlers and hooks.
"""
