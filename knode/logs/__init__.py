"""The output of containers: `live` reads the files that a shim writes, and `store` keeps their lines for queries."""
