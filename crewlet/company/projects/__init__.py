"""Recognises the projects in a repository, for `crewlet.company.proposals`. No I/O."""
