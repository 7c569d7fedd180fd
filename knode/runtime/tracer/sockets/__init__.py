"""The sockets of a traced pod: an address, ports and a localhost of its own, without a network namespace.

- `unix` handles the addresses of Unix sockets.
- `inet` and `messages` handle the system calls that carry an IP address. Calls that carry only data do not stop.
- `control` reads and writes control messages. `credentials` and `ipv6_headers` translate two kinds of them.
- `known` finds out what a descriptor is, and keeps what the pod has done with it.
- `addresses` translates between the pod's addresses and the real ones.
- `localhost` keeps strangers' connections from the pod's localhost, and `seals` their datagrams.
- `router` picks the backends of Services, and applies NetworkPolicies.
- `relay` lets bound sockets reach hosts outside the cluster, and holds back what a policy denies.
- `interfaces` answers the questions about network interfaces.
- `tables` and `devices` generate the files of /proc/net and /sys/class/net.
"""
