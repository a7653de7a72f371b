"""Shows a turn the reviewed pages that match its events."""
