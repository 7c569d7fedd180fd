"""Other projects' clients of etcd, unmodified, on three members of the store whose leader is killed."""
