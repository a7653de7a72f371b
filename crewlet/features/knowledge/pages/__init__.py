"""The knowledge base: Markdown pages in spaces, with revisions, links and search."""
