"""People, their roles and their seats: who may operate the company."""
