"""Asks GitHub or Gitea for changes, for a node that no webhook can reach."""
