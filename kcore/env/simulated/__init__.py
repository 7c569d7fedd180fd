"""The simulated clock, disk, network and processes of an `Env`. `kcore.sim` joins them into a world of hosts."""
