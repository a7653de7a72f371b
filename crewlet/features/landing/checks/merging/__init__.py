"""Moves a landing on: applies inputs to it, carries out its effects, and checks and merges it."""
