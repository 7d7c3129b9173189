"""TLS connections, certificates and key stores."""
