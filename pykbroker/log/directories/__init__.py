"""A broker's log directories, and the logs in them."""
