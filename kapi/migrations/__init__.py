"""Converts the objects that earlier releases of Kubeling stored, before a server reads them. `rewrite` has the pass."""
