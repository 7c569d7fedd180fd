"""Presents the result of a search: as text, as JUnit XML, as a web page and as an exit code."""
