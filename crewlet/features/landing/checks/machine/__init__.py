"""The states of a landing, and the rules that move it. No I/O."""
