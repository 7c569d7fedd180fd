"""What the API server writes by itself: default objects at start, and control loops beside the requests."""
