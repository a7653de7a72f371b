"""Records which lines of tests/contract.md have a passing test."""
