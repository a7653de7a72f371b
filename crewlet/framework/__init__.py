"""What features are made of: `Host` and `Parts`, verbs, and the declaration of a state log."""
