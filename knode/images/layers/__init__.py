"""Unpacked image layers: a store that the nodes of one machine share, and the code that unpacks into it."""
