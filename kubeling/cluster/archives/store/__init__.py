"""Which store a cluster uses, and moves between the built-in store and etcd. See docs/operate/etcd.md."""
