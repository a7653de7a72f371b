"""The drafts of running turns, and `stream`."""
