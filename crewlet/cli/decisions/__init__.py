"""What waits for a person, and how the commands settle it."""
