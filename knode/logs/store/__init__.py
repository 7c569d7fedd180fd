"""The log store of a node. It keeps the output of containers after their pods are gone (docs/run/logs.md).

Lines and the position in the container's log file are written in one transaction, so a killed agent loses and repeats
none. The store takes about 8 MiB beyond its size, for its journal and a reserve.

- While the store cannot be written, lines wait in the plain files. They are lost if their container ends meanwhile.
- Searches skip a damaged block of lines, and warn.
- Any other damage is found when the agent opens the database. It is renamed, and a new one is filled from the plain
  files, which have no checksums.
"""
