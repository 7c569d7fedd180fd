"""The code of `scripts/coverage`: `recording` notes the lines that tests run, and `verdict` names the changed others.

coverage.py decides what a statement is, and which are missing. Its collector is not used, for three reasons. It saves
when a process ends, but our tests kill processes, and containers leave the file system. It starts from `site`, which
the shims skip. And its import makes the start of each process ten times as long.
"""
