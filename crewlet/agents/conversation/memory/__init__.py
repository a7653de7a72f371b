"""What a model remembers of a conversation. Read the files in this order.

The log:

1. `log_state`: what the rows add up to.
2. `conversation_log`: the log as a turn reads and writes it.
3. `handover`: a pull request's log begins with that of its branch.
4. `log_lines`: the rows as an operator sees them.
5. `retries`: the writes that a retry takes over from earlier attempts.

What a model reads in a turn:

6. `history`: the metadata of logged messages, and the request that is made of them.
7. `situation`: what changes between turns, such as the time.
8. `orders`: which of an item's texts were a person's instructions.
9. `background`: what the conversation is about, and the true order of its messages.

What the next turn remembers:

10. `dialogue`: what was said, without the work between.
11. `kept`: which of that stays when there is too little room.
12. `room`: how much room a seat has for it.
13. `refusals`: a text that a provider has refused is left out.
14. `carry_over`: the row that starts the next turn.
15. `recall`: how a model reads again what was left out.

A seat's lessons, which outlast its conversations, are in `features/knowledge/learning`.
"""
