"""Endpoints: the addresses behind a Service, as v1 clients read them.

Irreversible: Endpoints are deleted if their Service's deletion was seen, or they were left over at the start, and only
after a read finds no Service.
"""
