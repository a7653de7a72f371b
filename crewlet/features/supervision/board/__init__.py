"""An `agent` or `program` works on an item only while the item, as it is now, asks for it."""
