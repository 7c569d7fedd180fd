"""Finds the devices for ResourceClaims. Pure. The scheduler allocates with it, and `kctl why` explains with it.

Source: dynamic-resource-allocation/structured. For the same order of pools, it finds the same devices.
"""
