"""The broker on NATS JetStream.

Begin with `client`, which joins the parts. `wire/` is the connection, `seats/` has the mailboxes of
seats, `state_logs/` the replicated logs, `backups/` their copies, and `upgrade/` the migration of
old streams. The top-level modules have the other mailboxes, the key-value store and the dead
letters. No code above this package uses JetStream's names.
"""

from crewlet.broker.jetstream.client import JetStreamBroker

__all__ = ["JetStreamBroker"]
