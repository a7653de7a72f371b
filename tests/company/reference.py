"""Renders the key tables of docs/reference/company.md from the key specifications."""

import re
from pathlib import Path

from crewlet.company.key import Key
from crewlet.company.keys import COMPANY_SECTIONS
from crewlet.company.node_file import NODE_SECTIONS

PAGE = Path(__file__).parents[2] / "docs" / "reference" / "company.md"
SECTIONS = {**COMPANY_SECTIONS, **NODE_SECTIONS}
SHAPES = {
    "line": "text",
    "text": "long text",
    "lines": "list of texts",
    "command": "list of texts, or text",
    "filters": "names to texts",
    "mapping": "names to values",
    "secret": "reference",
    "integer": "integer",
    "number": "number",
    "flag": "boolean",
    "table": "keys",
    "named": "names to keys",
    "tables": "list of keys",
}
# A section leaves out the rows that this other section has word for word.
BASES = {
    "unit": "company",
    "role": "company",
    "model": "openai",
    **dict.fromkeys(
        ("gitlab", "gitea", "jira", "confluence", "plane", "slack", "generic"), "github"
    ),
}


def table(section: str) -> str:
    """Return the Markdown table of one section, with one row for the keys that it shares."""
    base = BASES.get(section, "")
    known = {_row(name, key) for name, key in SECTIONS.get(base, {}).items()}
    rows = {name: _row(name, key) for name, key in SECTIONS[section].items()}
    shared = ", ".join(f"`{name}`" for name, row in rows.items() if row in known)
    head = "| key | value | default | example | description |\n|---|---|---|---|---|\n"
    also = f"| {shared} | | | | As under [{base}](#{base}). |\n" if shared else ""
    return head + "".join(row for row in rows.values() if row not in known) + also


def with_tables(text: str) -> str:
    """Return the page with a current table after each comment that names a section."""
    return re.sub(
        r"(<!-- keys: (.+) -->\n)(?:\|.*\n)*", lambda found: found[1] + table(found[2]), text
    )


def _row(name: str, key: Key) -> str:
    names = " or ".join(f"`{word}`" for word in (name, *key.spellings))
    default = "required" if key.required else key.default or "none"
    example = f"`{key.example}`" if key.example else f"[below](#{key.of.replace(' ', '-')})"
    return f"| {names} | {_value(key)} | {default} | {example} | {key.about} |\n"


def _value(key: Key) -> str:
    if key.choices:
        *first, last = (f"`{choice}`" for choice in key.choices)
        either = f"{', '.join(first)} or {last}" if first else last
        return f"list of {either}" if key.shape == "lines" else either
    if key.minimum is None:
        return SHAPES[key.shape] + (f", or `{key.instead}`" if key.instead else "")
    return f"{SHAPES[key.shape]}, {key.minimum:.16g} to {key.maximum:.16g}"
