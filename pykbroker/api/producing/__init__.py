"""The steps of a Produce request, in the order in which handlers/produce.py takes them.

1. verification.py verifies transactional batches with their coordinator.
2. append_loop.py goes through the batches. appender.py checks and appends each one, with the rules of checks.py, and
   errors.py describes a rejection. holding.py delays a batch whose partition is about to get another leader.
3. backpressure.py delays the request if the disk has too much to flush.
4. acks.py waits until the batches are as durable as `acks` requires. Meanwhile, the connection's next Produce
   requests take the same steps (api/producing/produce_pipeline.py).
5. responses.py builds the response.

cached.py shortens these steps for the usual request with one partition. restoring.py extends step 2 for a restore.
"""
