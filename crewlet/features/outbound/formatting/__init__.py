"""Turns an answer's Markdown into the text of a vendor's posts.

It imports nothing else of `outbound`.
"""
