"""The replicated key-value store: Raft, write-ahead log, MVCC, leases, watch.

These deliberate differences from etcd are too small for docs/operate/kstore.md:

- A member that is added as a voter votes only once it has started and caught up; the list shows it as a voter before.
  Member ids have 31 bits, and cluster ids 32. A member is dialled at its first peer URL. Reason: a mistyped URL
  cannot cost the majority.
- A peer's certificate must be of the peers' authority, and its names are verified only by the member that dials.
  Without that authority, TLS between members needs `--peer-auto-tls`. Reason: etcd also looks up the caller's
  address, and falls back to the system's authorities.
- The JSON gateway has no WebSockets, and refuses malformed JSON in other words. It ignores a client certificate's
  name, where etcd refuses the request while auth is on. Send a stream's requests in the body, and log in with a
  password.
- Tokens are signed instead of logged, and `--auth-token` has no `jwt`. "revision of auth store is old" never occurs.
  A password hash of a cost above 16 matches nothing. Reason: a login costs no write; a write is checked against the
  accounts of the moment at which it is applied.
- Calls of Maintenance, Lock and Election that auth refuses have the status PermissionDenied; etcd 3.5 answers
  Unknown. Reason: clients recognise it.
- A response holds at most 192 MiB of key-values. A transaction that reads more is still applied, and its error says
  so. Reason: a member builds the whole response in memory.
- A range with a `sort_target` and a limit but no `sort_order` sorts all keys, where etcd sorts only the first. Equal
  keys stay in their order. A negative revision means the present in a transaction too. Reason: that is what etcd's
  API describes.
- A compare with an unknown target or relation is refused. A compaction to revision 0 is refused also in a new store.
  `LeaseLeases` sorts by the time to live at the last checkpoint. Reason: etcd lets such a compare hold; only the
  leader knows when a lease expires.
- A request for a watch's progress is answered once its watchers have caught up; etcd 3.5.13 drops it if one lags. The
  id of a watch that a compaction has ended is free at once. Reason: a client need not ask again.
- `Campaign` fails with `election: not leader` if the candidate's lease ends while it waits. Reason: etcd reports a
  leader that has no key.
- Keep-alives and linearizable reads are confirmed by a numbered quorum round, which serves all that wait, and the
  keep-alives of the next 0.1 s. There are no lease-based reads. Reason: a deposed or paused leader does not know that
  its time is over.
- A follower learns of a commit with the next append, or 2 ms later. A member applies a commit only once its own disk
  has it. The commit index is not synced on its own. Reason: a further message or sync would delay writes, and a crash
  cannot leave the state ahead of the log.
- Joining members always get a snapshot. A removed leader keeps leading, without counting itself, until it has handed
  over. Reason: the first membership is not in the log, and stepping down at once can leave an election that no member
  wins.
- A data directory belongs to one process and one member. A copy of another member's directory is refused. Reason: two
  members with the same history could vote twice.
- `alarm list` shows the alarms of the leader, of the member that is asked, and those raised by hand. `alarm disarm`
  ends only the last kind. The put that crosses the quota succeeds. Reason: the leader's space decides, and an alarm
  ends with its cause.
- A snapshot or backup that is read very slowly under heavy writes fails, and `kctl backup` begins again. Reason: the
  memory map cannot grow under an open read.
- `--enable-pprof` serves only CPU profiles. `--quota-backend-bytes` is rounded up to MiB, and counts the pages in use.
  Reason: the rest describes Go and bbolt.
- Keep-alive pings may come at any interval. Reason: they count towards the limit of frames that serve no request.
- The store's own command line refuses `del "" --prefix`, and exits with 1 if the requested item does not exist. Reason:
  with an unset variable, `etcdctl` deletes every key.
"""

from kcore import __version__ as __version__
