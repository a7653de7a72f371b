"""From an agent's claim to the merge: checks, pull requests, and what an open item waits for."""
