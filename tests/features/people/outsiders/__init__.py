"""What an outsider's turn gets, and what the readers of a vendor's thread see."""
