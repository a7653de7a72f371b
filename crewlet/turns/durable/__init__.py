"""The durable steps of a user's handler on a node: `rows` stores them, and `attempt` runs them."""
