"""Each chat vendor has all its parts, and no other file lists the vendors."""

import re

import pytest

from crewlet import sources
from crewlet.company.sections.answers import API_URLS, TOKENS
from crewlet.company.sections.directory import Contact
from crewlet.company.sections.integrations import Integrations
from crewlet.features.outbound.connection import CHAT_THREADS
from crewlet.sources.chats import CHATS
from tests.test_tidy import SOURCES, fail_on, name_of


@pytest.mark.parametrize("chat", CHATS.values(), ids=CHATS)
def test_a_chat_vendor_has_its_code(chat):
    assert sources.contact_kind(chat.name) == chat.contact
    assert chat.new_messages[0] in sources.event_names(chat.name)
    assert chat.name in TOKENS.keys() & API_URLS.keys() & set(Integrations.__struct_fields__)
    assert chat.contact in Contact.__struct_fields__
    assert chat.name in CHAT_THREADS


def test_no_file_has_its_own_list_of_the_vendors():
    name = f'"(?:{"|".join(CHATS)}):?"'
    fail_on(
        [
            name_of(path)
            for path in SOURCES
            if re.search(rf"{name},\s*{name}[,)\]]", path.read_text())
        ]
    )
