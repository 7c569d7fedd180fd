"""The manual that comes with the package: its pages, the reference that is generated into them, and their display.

`docs` and `CHANGELOG.md` in this folder are links in a checkout, and copies in a built package.
"""
