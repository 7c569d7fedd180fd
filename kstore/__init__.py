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

Where to look, if the names of the folders do not tell:

- How does a call of etcd's API reach its handler? `member/connection.py` → `etcdapi/frontend.py` →
  `kcore/network/grpc/calls.py` → `etcdapi/dispatch.py`.
- How does a write of an etcd client survive a change of leader? `etcdapi/kv.py` → `etcdapi/proposer.py` →
  `member/router.py`.
- How does long work let other requests run? `kcore/steps.py` → `kcore/pacing.py`; over cached objects:
  `kapi/storage/scans.py`.
- How does an event reach etcd's watchers? `mvcc/watch.py` → `etcdapi/watchers.py`; the requests of a stream:
  `etcdapi/watch.py`.
- Who may do what in the store? `etcdapi/callers.py` → `state/auth.py`; native clients and peers: `member/access.py`.
- Why does a slow disk, a long link or a busy machine cause no election? `raft/__init__.py` lists the departures from
  the thesis; `raft/contact.py`, `replication/starvation.py`.
- How does a client fail over from a member that cannot follow the leader? `replication/status.py` →
  `member/troubles.py` → `client/connector.py`.
- What stops a member whose directory was emptied? `member/histories.py`.
- Why does a returning member need only one snapshot? `replication/retention.py` → `replication/backlog.py`.
- How does a large write stay atomic? `state/writes.py` → `engine/draft.py`.
- How does a member find damaged data? `engine/files.py` → `engine/pages.py` at the start, `engine/rows.py` at each
  read; `server.py` reports it.
"""

from kcore import __version__ as __version__
