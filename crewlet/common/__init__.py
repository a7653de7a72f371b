"""Small modules that each layer may use. They import only each other and `crewlet.errors`."""
