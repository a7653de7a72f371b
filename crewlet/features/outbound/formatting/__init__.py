"""Turns an answer's Markdown into the text of a vendor's posts.

It may import nothing else from `crewlet.features.outbound`.
"""
