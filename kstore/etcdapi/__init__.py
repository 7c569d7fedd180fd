"""etcd's v3 API on the client port. It is one more client of the member's core, and has no state machine.

`lazy` loads the rest for the first client, `frontend` takes the connections, and `dispatch` passes each call to the
handler that `services` names.
"""
