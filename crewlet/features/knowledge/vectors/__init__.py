"""Search by meaning: vectors of pages and work items, kept in a derived log."""
