"""What a company knows: pages, skills and lessons, and the search in them."""
