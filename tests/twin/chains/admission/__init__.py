"""Generated cases of admission, of conversion webhooks and of aggregated APIs."""
