from itertools import pairwise

from hypothesis import given, settings
from hypothesis import strategies as st

from actors.machines.ranges import Ranges


@settings(max_examples=50)
@given(st.lists(st.tuples(st.integers(0, 30), st.integers(-1, 4)), max_size=8))
def test_ranges_are_the_set_of_their_positions(added):
    ranges = Ranges((first, first + length) for first, length in added)
    members = {first + step for first, length in added for step in range(length + 1)}
    for position in range(36):
        following = min((one for one in members if one >= position), default=None)
        assert ranges.first_from(position) == following
    assert all(last + 1 < first for (_, last), (first, _) in pairwise(ranges))
