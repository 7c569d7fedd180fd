"""ReplicationController: the ReplicaSet's predecessor, with equality selectors."""
