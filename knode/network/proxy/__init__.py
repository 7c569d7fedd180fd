"""The service proxy: turns Services and EndpointSlices into listeners, and relays their connections."""
