"""ReplicaSet: keep a given number of pods of one template."""
