"""The node's settings, errors, machine and Node object, on which the other folders of `knode` build.

`config` has its settings and `errors` its exceptions. `machine` reads the machine's facts, and `linux` calls its
kernel. `keeper` registers the Node object and reports its `status`. `addresses` hands out the node's pod addresses.
"""
