"""The flush of a log, and the state that records what is durable."""
