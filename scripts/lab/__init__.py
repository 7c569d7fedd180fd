"""What tests, benchmarks and chaos runs stand on: simulated machines, clusters, and a browser."""
