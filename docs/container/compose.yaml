# Other services reach the broker at kafka:9092, programs on this machine at 127.0.0.1:9092. Each listener advertises the address
# that its clients can reach. `pykbroker fault list --control 127.0.0.1:9090`, or kafka:9090, lists the active faults.
services:
  kafka:
    build: {context: ../.., dockerfile: docs/container/Dockerfile}
    # The control port has no authentication.
    command: --control 0.0.0.0:9090
    # The data lasts until the container is removed. To keep it longer, uncomment the next line.
    # volumes: ["data:/var/lib/kafka/data"]
    ports: ["127.0.0.1:9092:19092", "127.0.0.1:9090:9090"]
    environment:
      KAFKA_LISTENERS: SERVICES://0.0.0.0:9092,MACHINE://0.0.0.0:19092
      KAFKA_ADVERTISED_LISTENERS: SERVICES://kafka:9092,MACHINE://127.0.0.1:9092
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: SERVICES:PLAINTEXT,MACHINE:PLAINTEXT
      KAFKA_INTER_BROKER_LISTENER_NAME: SERVICES
      KAFKA_PYKBROKER_METRICS_LISTEN: 127.0.0.1:9308
    healthcheck: # Unlike a Kafka request, this check uses up no injected fault.
      test: [CMD, curl, --silent, --fail, --noproxy, "*", "http://127.0.0.1:9308/ready"]
      interval: 2s
volumes:
  data: {}
