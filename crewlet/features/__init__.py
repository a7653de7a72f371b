"""What a node can do without, grouped as a user would name it. No lower layer imports it."""
