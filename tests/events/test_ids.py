"""Ids that are generated in blocks are random and unique."""

import uuid
from concurrent.futures import ThreadPoolExecutor

from crewlet.events.ids import IDS_PER_BLOCK, IdPool, new_id, new_span


def test_an_id_is_a_random_uuid_and_a_span_sixteen_digits() -> None:
    for _ in range(2 * IDS_PER_BLOCK):
        made = uuid.UUID(text := new_id())
        assert (made.version, made.variant, str(made)) == (4, uuid.RFC_4122, text)
        assert len(span := new_span()) == 16 and int(span, 16) >= 0


def test_threads_never_get_the_same_id() -> None:
    pool, each = IdPool(8), 20 * IDS_PER_BLOCK
    with ThreadPoolExecutor(4) as threads:
        futures = [threads.submit(lambda: [pool.draw() for _ in range(each)]) for _ in range(4)]
        drawn = [id for future in futures for id in future.result()]
    assert len(set(drawn)) == len(drawn) == 4 * each
