"""Tools for testing state logs: a toy domain, a tester for domains, simulations and a checker."""

from crewlet.testing.statelog.domain_tester import DomainTester

__all__ = ["DomainTester"]
