"""The tracker: work items with comments, links, history and cost, on one state log."""
