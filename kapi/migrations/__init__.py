"""Converts the objects that earlier releases of Kubeling stored.

`rewrite` has the pass over their forms, before a server reads them. `owners` corrects references while it serves.
"""
