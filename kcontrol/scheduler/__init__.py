"""The scheduler: queue → filter → score → assume → bind. Plugins are pure functions over sets of nodes.

A set of nodes is one integer with a bit for each node, so a filter is a few operations on indexes that follow the
cluster. Resource scores are computed once for all nodes with the same capacity and use. Volume filters and preemption
check single nodes. The result of a search for devices is kept for all claims with the same spec, until the node's
devices change. The scheduler watches claims, classes and slices only after a pod has needed them.

No device is given twice. An allocation counts from the decision on. If the answer to its write is lost, the scheduler
changes the claim so that the write cannot arrive later, before it gives the devices to another claim. A new leader
does the same for the claims that its predecessor had begun to allocate.
"""
