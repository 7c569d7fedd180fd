"""etcd's v3 API, for the store that serves it and for its clients: messages, methods and errors."""
