"""Keeps a model's work in line with its item in the tracker, as that item is now.

If a person closes or reassigns an item, its waiting messages get no turn, and its running turn
stops. A new comment reaches the turn while it runs. `rules` decides; `board` applies that to
messages, and `watch` to a running turn.
"""
