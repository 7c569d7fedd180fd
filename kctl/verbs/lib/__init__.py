"""What the verbs share: flags, the session, the selection of objects, and writing them."""
