"""What happens to a Metadata request outside its handler, api/handlers/metadata.py, which is the place to begin.

cached_metadata.py reuses encoded responses. stranded_clients.py closes the connection instead of responding, if this broker
may be cut off from its cluster. The metadata itself is in server/cluster/.
"""
