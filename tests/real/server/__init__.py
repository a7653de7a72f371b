"""A server that is set up by the guides, inside namespaces of its own."""
