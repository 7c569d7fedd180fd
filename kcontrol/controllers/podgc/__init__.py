"""Pod garbage collection: pods of deleted nodes, pods stuck in termination, and surplus finished pods.

Irreversible: a pod is deleted by force if a read finds its Node gone or out of service, if it has ended, or if it can
never get a node.
"""
