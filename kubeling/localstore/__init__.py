"""A store of real processes on this machine, under faults. `scripts/chaos` and the benchmarks build on it too.

store                   `LocalStore`, the public face of all below
faulty, links, member   members whose links, disks and clocks can fail
members, ports          starts, signals and kills the processes
history, journal        record the clients' calls, and the store's changes
linear, model           check that the two fit; the simulations of the store use them too
"""
