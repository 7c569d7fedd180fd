"""Commands of `cluster.run` that follow the cluster's clock, or have the identity of a pod.

`process` is what a test holds, and `execution` is one start of it under a monitor (`kubeling.lockstep`).
"""
