"""A store of real processes on this machine, under faults. `scripts/chaos` and the benchmarks build on it too.

store                   `LocalStore`, the public face of all below
trial                   `kctl chaos etcd`, which runs a program against one
faults                  the faults that are in force
faulty, links, member   members whose links, disks and clocks can fail; `clients` has a member's link to its clients
members, ports          starts, signals and kills the processes
witness                 records, in each member, the clients' calls and the store's changes
calls, history          turn the records into one history, with `requests`, `native_calls` and `etcd_calls`
linear, model           check that calls and changes fit; the simulations of the store use them too
"""
