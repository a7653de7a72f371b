"""The company that `crewlet up` runs without a file. It needs no key and no network."""
