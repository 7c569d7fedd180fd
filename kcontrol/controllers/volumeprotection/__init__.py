"""Claims, volumes and attribute classes in use are not deleted: a finalizer holds them."""
