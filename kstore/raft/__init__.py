"""Raft without I/O. It decides what to send, store and apply; `kstore.replication` does it.

`RaftCore` takes ticks, messages and proposals and hands out one `Ready` at a time: the duties, in order. It opens no
socket and no file, reads no clock and draws its randomness from a generator given to it, so that the same inputs
always give the same outputs. Theory: D. Ongaro, *Consensus: Bridging Theory and Practice*, 2014 ("the thesis").

This Raft departs from the thesis in these ways. Those that change only timing are safe, because Raft allows any delay.

- A membership takes effect when it is applied, not when it is appended, as in etcd. Majorities still overlap, since a
  leader proposes one change at a time, and no member campaigns while a committed change is unapplied.
- A candidate that times out stays one while it asks for pre-votes, so votes from slow disks still elect it. A vote
  holds for its whole term, and a pre-vote promises nothing.
- A member does not time out while it writes its vote, and helps no further election for one timeout after. A member
  that grants a pre-vote puts off its own (`roles.py`). That is only timing.
- A part of a message counts as a heartbeat, and a long link or a leader that waits for a processor stretches the
  timeout (`contact.py`, `heartbeats.py`). A broken connection to the leader shortens it. That is only timing: no read
  relies on a timeout.
- A follower treats a leader as silent if that hears neither it nor a quorum (`contact.py`). It drops the leader's
  appends, as the network might.
- The leader defers what its quorum does not need (`standby.py`), and pauses its heartbeats while idle
  (`heartbeats.py`). That is only timing.
"""
