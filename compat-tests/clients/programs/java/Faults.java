import java.io.IOException;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse.BodyHandlers;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * The scenario of test_faults.py, on its own broker: an order arrives exactly once despite a leader change and a broker
 * crash.
 */
public final class Faults {
    private static final HttpClient HTTP = HttpClient.newHttpClient();
    private static String control;

    public static void main(String[] arguments) throws Exception {
        control = arguments[0];
        String broker = ask("POST", "/brokers", "{\"settings\": {\"group.initial.rebalance.delay.ms\": 0}}");
        control = field(broker, "control");
        String servers = field(broker, "bootstrap_servers");
        ask("POST", "/topics", "{\"name\": \"orders\"}");
        ask("POST", "/faults",
            "{\"kind\": \"fail\", \"error\": \"NOT_LEADER_OR_FOLLOWER\", \"api\": \"Produce\", \"topic\": \"orders\", \"times\": 1}");

        Map<String, Object> producing = Map.of("bootstrap.servers", servers);
        try (var producer = new KafkaProducer<>(producing, new StringSerializer(), new StringSerializer())) {
            producer.send(new ProducerRecord<>("orders", "one book")).get();
        }
        ask("GET", "/requests?api=Produce&topic=orders&count=2", "");
        ask("POST", "/faults", "{\"kind\": \"restart\"}");

        Map<String, Object> consuming =
            Map.of("bootstrap.servers", servers, "group.id", "shop", "auto.offset.reset", "earliest");
        try (var consumer = new KafkaConsumer<>(consuming, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of("orders"));
            var records = consumer.poll(Duration.ofSeconds(1));
            while (records.isEmpty()) {
                records = consumer.poll(Duration.ofSeconds(1));
            }
            records.forEach(record -> System.out.println(record.value()));
        }
        ask("DELETE", "", "");
    }

    /** Reads a string field of a JSON object. A real test would use a JSON library. */
    private static String field(String json, String name) {
        return json.replaceAll("(?s).*\"" + name + "\": \"([^\"]*)\".*", "$1");
    }

    private static String ask(String method, String path, String body) throws IOException, InterruptedException {
        var request = HttpRequest.newBuilder(URI.create(control + path))
            .version(HttpClient.Version.HTTP_1_1)
            .header("Content-Type", "application/json")
            .method(method, HttpRequest.BodyPublishers.ofString(body))
            .build();
        var answer = HTTP.send(request, BodyHandlers.ofString());
        if (answer.statusCode() != 200) {
            throw new IOException(answer.body());
        }
        return answer.body();
    }
}
