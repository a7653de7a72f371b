"""Tables and properties for the guards: the files whose decisions keep a promise."""
