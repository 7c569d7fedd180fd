"""The site of the manual, which Sphinx builds from the repository's Markdown and the docstrings of `kubeling`."""
