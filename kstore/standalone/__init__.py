"""A member that is started as etcd is: with its flags, names and URLs."""
