"""The code of `scripts/chaos`. `__main__` breaks a store, `cluster` a whole cluster, and `machines` several servers."""
