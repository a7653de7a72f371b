"""Measures how well the quick tests notice a slip in a guard. tests/README.md has the method."""

import tomllib
from pathlib import Path

ROOT = Path(__file__).parents[3]
RESULTS = ROOT / ".guards"
PROMISES = tomllib.loads((ROOT / "tests/guards/guards.toml").read_text())
GUARDS = [file for files in PROMISES.values() for file in files]
