"""One backup of all that a fleet cannot make again."""
