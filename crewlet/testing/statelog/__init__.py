"""Tools for testing state logs: a toy domain, a tester for domains, simulations and a checker."""
