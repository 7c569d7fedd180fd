"""The I/O around the Raft core: write-ahead log, peer links and snapshots. Start reading at `node.py`."""
