"""How a seat hands work to others: questions to colleagues, and sub-agents."""
