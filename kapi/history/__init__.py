"""The history of all objects: every version with its time, author and cause. See docs/run/why.md.

Each API server records all changes of the cluster, from its own first start on. Times come from the server that handled
the write, so the servers' clocks should agree.

- After a restart, a server reads the missed changes from the store. Writes of the last half second before a kill may
  lose their user name, and be dated up to 5 s early.
- If the store has compacted them meanwhile, the history has a gap. Other servers do not fill it.
- Of an object that is written in a hot loop, only the first and the newest versions are kept.
- On a full disk the oldest files are deleted. Then recording pauses, and later catches up as after a restart.
- The period of a damaged or deleted file becomes a gap. States before and after a gap are exact.
"""
