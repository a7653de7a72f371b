"""Plays whole stories, and fails each call to the broker or the store in turn."""
