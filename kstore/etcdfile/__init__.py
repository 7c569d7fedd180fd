"""The file of `etcdctl snapshot save`, in which data move between etcd and this store."""
