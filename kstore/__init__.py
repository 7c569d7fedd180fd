"""The replicated key-value store: Raft, write-ahead log, MVCC, leases, watch.

Start reading at `raft/core.py` and `state/fsm.py`. A write passes these folders in order:

- `client` sends it, with sessions, retries and failover. It also has the watch streams.
- `member` is the server: connections, requests, routing to the leader, and the leader's work.
- `replication` is the I/O around Raft: the write-ahead log, the links to peers, and snapshots.
- `raft` is the Raft algorithm, without I/O.
- `state` is the state machine, which applies each command exactly once. It also has the users and roles.
- `mvcc` has the keys with their revisions, the leases and the watches.
- `engine` has the ordered tables: recent changes in memory, and the rest in LMDB.

`server` runs a member as a process. `wire` is the protocol, and `command` the form of a write in it and in the log.

- `etcdapi` serves etcd's API on the same port: gRPC, the JSON gateway, health and metrics.
- `standalone` starts a member with etcd's flags: its identity, its ports, joining and leaving.
- `etcdfile` has the form of etcd's snapshots: the bbolt format, and the rows in it.
- `ops` is the command line, with backup and recovery.

docs/reference/divergences.md lists the deliberate differences from etcd.
"""

from kcore import __version__ as __version__
