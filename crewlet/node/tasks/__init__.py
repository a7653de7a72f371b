"""Sends, reads, cancels and times tasks (docs/internals/adr/0037). Which row says what:

| Row               | Module                   | What it says about a task                      |
|-------------------|--------------------------|------------------------------------------------|
| `TaskRow`         | `rows`                   | it exists; is delayed, cancelled or dead       |
| `Timer`           | `node.timer_rows`        | when it is due, with its text; when it expires |
| its message       | the seat's inbox         | it waits for a turn, or has one now            |
| `Worked`, begun   | `turns.ledger`           | it has begun, so it can no longer expire       |
| `Worked`          | `turns.ledger`           | its result, or that its turn is suspended      |
| `Run`             | `turns.runs`             | it waits in its handler, or for a worker       |
| `Inquiry`         | `turns.inquiries`        | it waits for a colleague's reply               |
| `StepRow`         | `turns.durable.rows`     | the result of one step or wait                 |
| `Cancel`          | `cancels`                | who cancelled it; its messages get no turn     |
| its dead letter   | the broker               | it has failed for good, until a retry          |
| `Retried`         | `rows`                   | it was retried, and where a listing shows it   |

A task is a message that `send` or `request` gives to one seat. It has a `TaskRow` only if its
sender gave it an id; the code calls that a named task. Only the node that runs the seat knows
whether a turn is running, because no row says so.

`state` combines these facts into one state, and `service` answers callers on any node. `owner`
decides cancels and expiries, which `ending` and `undoing` carry out. `signals` stores signals, and
`timers` releases delayed tasks. `sweep` erases the rows a week after a task's end.

From `crewlet.node`, this package may import only `revisions/`, `webhooks/` and top-level modules.
"""
