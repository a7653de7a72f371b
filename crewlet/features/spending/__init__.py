"""What seats may spend, and what they have spent."""
