"""Ordered, durable tables under the state machine: layers in memory over LMDB, or over plain memory in simulation.

The files of a member are protected as follows.

- `state/`, the tables. Protection: a CRC-32C for each row, a digest for each table, and a check of LMDB's pages.
  Verified: all of it before the member listens; each row when it is read; all rows for a snapshot or backup, and
  every 10 minutes.
- `wal/`, the log and the vote. Protection: a CRC-32C for each record. Verified: at the start. Only a last write that
  is cut short or lacks a sector is dropped as torn.
- `snap/`, and backups. Protection: a CRC-32 for each file and for the stream. Verified: before a member serves their
  contents.
- `member`, the owner's id. Protection: a CRC-32. Verified: at the start. A damaged one is written again.
"""
