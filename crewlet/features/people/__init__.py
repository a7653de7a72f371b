"""Who is in the company: people with their roles, and the org chart."""
