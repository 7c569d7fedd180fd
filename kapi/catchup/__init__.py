"""Waiting until the components have applied all writes. `kcore.contracts.catchup` describes the protocol."""
