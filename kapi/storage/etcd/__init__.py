"""An existing etcd as the store. See docs/operate/etcd.md."""
