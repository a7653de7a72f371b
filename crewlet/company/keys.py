"""The keys of the company file, by table. The reader, the schema and the guide derive from them."""

from collections.abc import Mapping
from typing import Final

from crewlet.company.key import Key, Section
from crewlet.company.model import SECTIONS
from crewlet.company.section import LEVELS


def _tables() -> Mapping[str, Section]:
    tables: dict[str, dict[str, Key]] = {}
    for section in SECTIONS:
        for name, keys in (
            *((level, section.inherited) for level in LEVELS),
            *section.tables.items(),
        ):
            tables.setdefault(name, {}).update(keys)
    return tables


COMPANY_SECTIONS: Final = _tables()
