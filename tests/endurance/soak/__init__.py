"""The code of `scripts/soak`.

It creates, scales, rolls out and deletes Deployments with Services, StatefulSets and Jobs, beside a DaemonSet. A node
fails every 5 s. In the first third of the time, the leaders of the store, the controllers and the scheduler, and a
simulator, get `kill -9` in turn. The exit code is 1 if a verdict fails.

- convergence: Within 5 minutes all nodes are Ready, workloads have exactly their pods and endpoints, and nothing
  deleted remains.
- acknowledged writes: Each write to a counter is conditional on the one before. A restarted API server finds the last
  ones.
- processes: None ends unless it is killed, and no victim escapes all its kills.
- flat memory: From the middle third to the last, the peak rises by at most 5 MB for a simulator or a manager, and 10 MB
  for the API server or a store member.

A leak that only a failover causes does not count. The test shortens the bounded windows so that they fill in the first
half: Events and old revisions to 60 s, and the watch history to 8 MiB. A run under 20 minutes does not judge memory.
"""
