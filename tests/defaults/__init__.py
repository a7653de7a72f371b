"""Each promise of the manual's chapter 12, on the unedited files that `crewlet init` writes."""
