"""The simulated fleet's in-memory broker, store and turns."""
