"""Records which lines of docs/internals/contract.md have a passing test."""
