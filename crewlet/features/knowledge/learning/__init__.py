"""What a seat learns for all its conversations: lessons, and episodes of its turns."""
