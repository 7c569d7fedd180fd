"""Pod garbage collection: pods of deleted nodes, pods stuck in termination, and surplus finished pods."""
