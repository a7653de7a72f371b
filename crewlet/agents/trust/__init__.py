"""Finds out whether a turn has read an outsider's text, and withholds tools if so.

An outsider is anyone but a seat, a schedule or an operator of the company.

It may import nothing else from `crewlet.agents`.
"""
