"""The replicated state machine: it applies commands to keys, leases and client sessions."""
