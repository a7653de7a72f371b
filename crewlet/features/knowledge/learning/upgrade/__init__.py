"""The steps of the migration that convert what a seat has learnt."""
