"""The work whose instructions `bench instructions` counts. It runs under Cachegrind, seeded and in virtual time.

It also runs with the packages of another checkout. So it imports nothing else of `bench` or `scripts`, and of Kubeling
only names that the last release has.
"""
