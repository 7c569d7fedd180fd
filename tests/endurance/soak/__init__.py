"""The code of `scripts/soak`.

It creates, scales, rolls out and deletes Deployments with Services, StatefulSets and Jobs, beside a DaemonSet. A node
fails every 5 s. In the first 40 % of the time, the leaders of the store, the controllers and the scheduler, and a
simulator, get `kill -9` in turn. The exit code is 1 if a verdict fails.

- convergence: Within 5 minutes all nodes are Ready, workloads have exactly their pods and endpoints, and nothing
  deleted remains.
- acknowledged writes: Each write to a counter is conditional on the one before. A restarted API server finds the last
  ones.
- processes: None ends unless it is killed, and no victim escapes all its kills.
- flat memory: Over the second half, which has no kills, the trend stays within 8 MB for a simulator or a manager, and
  16 MB for the API server or a store member.

The trend is the median rise of peak memory across six equal parts, extended over all parts. A single step therefore
does not count, and neither does a leak that only a failover causes. The test shortens the bounded windows so that
they fill in the first half: Events and old revisions to 60 s, and the watch history to 8 MiB. A run under 20 minutes
does not judge memory.
"""
