"""The talk with people: what they are asked and shown, and what they have said."""
