"""However a text is split, its draft shows only a start of the text as it is masked whole."""

from itertools import pairwise

import pytest
from hypothesis import given
from hypothesis import strategies as st

from crewlet.common import redaction
from crewlet.turns.drafts.mask import DraftMask

pytestmark = pytest.mark.certifies(2853)

# The second begins with the end of the first, and the third is inside the fourth.
SECRETS = ["sk-QZ1QZ2QZ3XY", "XYQ4ZQ5ZQ6", "QQ7ZZ8QQ9", "ZQQ7ZZ8QQ9X", 'Q"\\\nÜ🙂XZQX']
TOKEN = "crewlet_web_" + "0123456789abcdef" * 4

hidden = st.sampled_from([*SECRETS, TOKEN])
prose = st.sampled_from([" ", "\n", "the ", "s", "sk", "crew", "é", "🙂", "."])
cut_secrets = st.builds(lambda secret, at: secret[:at], hidden, st.integers(1, 70))


@pytest.fixture(autouse=True, scope="module")
def _secrets():
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(redaction, "_registered", set(SECRETS))
        yield


def streamed(text, cuts):
    cuts = sorted({0, len(text), *(cut % (len(text) + 1) for cut in cuts)})
    mask = DraftMask()
    return "".join(mask.feed(text[start:end]) for start, end in pairwise(cuts))


@given(st.lists(hidden | prose, max_size=12), st.lists(st.integers(0, 999), max_size=80))
def test_no_character_of_a_secret_shows(parts, cuts):
    shown = streamed("".join(parts) + " end.", cuts)
    assert not set(shown) & set("QZXYÜ0123456789_")
    assert shown.endswith(" end.")
    assert shown.count("***") >= any(part in (*SECRETS, TOKEN) for part in parts)


@given(
    st.lists(hidden | prose | cut_secrets | st.just("sk-QZ1QZ2QZ3XYQ4ZQ5ZQ6"), max_size=12),
    st.lists(st.integers(0, 999), max_size=80),
)
def test_the_pieces_are_masked_as_the_whole_is(parts, cuts):
    text = "".join(parts)
    assert redaction.redacted(text).startswith(streamed(text, cuts))
    assert streamed(text + " !", cuts) == redaction.redacted(text + " !")


@pytest.mark.parametrize("secret", [*SECRETS, TOKEN])
def test_a_text_that_stops_inside_a_secret_shows_none_of_it(secret):
    for length in range(1, len(secret)):
        assert streamed(f"Use {secret[:length]}", range(200)).removesuffix("***") in ("Use ",)


def test_a_secret_that_is_registered_during_the_turn_is_masked():
    mask = DraftMask()
    assert mask.feed("Logging in. ") == "Logging in. "
    redaction.register_renewed("test_mask", ["renewed-login-1"])
    assert mask.feed("renewed-") + mask.feed("login-1 works.") == "*** works."


def test_the_halves_of_a_character_are_joined_and_a_lone_one_is_replaced():
    assert streamed("a\ud83d\ude42b\ud83d!", range(9)) == "a🙂b\ufffd!"
