"""What the features with a state log share: their declaration, verbs, tools and replies."""
