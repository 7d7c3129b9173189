"""Close the sockets that kafka-python drops: those of a refused connection, and those that are connecting at `close`.

The garbage collector would report such a socket during any later test. Every other unclosed socket remains an error.
"""

import socket


class SelfClosingSocket(socket.socket):
    def __del__(self):
        self.close()


def close_dropped_sockets():
    try:
        from kafka.net.inet import KafkaNetSocket
    except ImportError:  # Some environments have an older kafka-python, or none.
        return
    KafkaNetSocket.socket = staticmethod(SelfClosingSocket)
