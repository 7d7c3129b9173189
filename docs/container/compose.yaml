# Other services reach the broker at kafka:9092, programs on this machine at localhost:9092. Each listener advertises the address
# that its clients can reach. `pykbroker fault list --control localhost:9090`, or kafka:9090, lists the active faults.
services:
  kafka:
    build: {context: ../.., dockerfile: docs/container/Dockerfile}
    ports: ["127.0.0.1:9092:19092", "127.0.0.1:9090:9090"]
    environment:
      KAFKA_LISTENERS: SERVICES://0.0.0.0:9092,MACHINE://0.0.0.0:19092
      KAFKA_ADVERTISED_LISTENERS: SERVICES://kafka:9092,MACHINE://localhost:9092
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: SERVICES:PLAINTEXT,MACHINE:PLAINTEXT
      KAFKA_INTER_BROKER_LISTENER_NAME: SERVICES
    healthcheck: # the console opens its port when the broker is ready, and connecting to it is cheap
      test: [CMD, bash, -c, exec 3<>/dev/tcp/127.0.0.1/8092]
      interval: 2s
