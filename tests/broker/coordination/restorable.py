"""Takes the in-memory store back in time, as the restore of a backup would."""

from crewlet.broker.coordination.monotonic import MonotonicStore
from crewlet.broker.memory.store import MemoryBuckets, MemoryStore


def copy_of(shelves):
    copy = MemoryBuckets()
    for name, shelf in shelves._buckets.items():
        log = next(log for log, counter in shelves._logs.items() if counter is shelf.revisions)
        counter = copy._logs.setdefault(log, type(shelf.revisions)(shelf.revisions.last))
        copy._buckets[name] = type(shelf)(shelf.age_s, counter, [], dict(shelf._entries))
    return copy


def store_on(shelves):
    return MemoryStore(shelves, lambda: True)


class Restorable:
    """The store of several clients. After `restore`, each is cut off until it `notices`."""

    def __init__(self):
        self.shelves = MemoryBuckets()
        self.clients = {}

    def client(self, name):
        self.clients[name] = MonotonicStore(store_on(self.shelves))
        return self.clients[name]

    def backup(self):
        return copy_of(self.shelves)

    def restore(self, backup):
        self.shelves.down = True
        self.shelves = backup

    def notices(self, *names):
        for name in names:
            self.clients[name].rewound(store_on(self.shelves))
