"""`crewlet eval`: plays small tasks with a seat's model, each in a throwaway company."""
