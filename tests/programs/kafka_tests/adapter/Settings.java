package adapter;

import java.io.IOException;
import java.net.ServerSocket;
import java.nio.file.*;
import java.util.*;
import java.util.regex.Pattern;
import java.util.stream.Collectors;
import kafka.server.ControllerServer;
import kafka.server.KafkaConfig;
import org.apache.kafka.common.config.types.Password;

/** Translates the settings that a test chose for one node into a properties file for pykbroker. */
public final class Settings {
    /** The adapter's own listener and super user. */
    static final String LISTENER = "ADAPTER", USER = "adapter";
    /** Added to the ID of a combined node's controller if that runs as a separate process. */
    static final int CONTROLLER_ID_OFFSET = 5000;
    /** These take effect on Kafka's controller, but on pykbroker's brokers. */
    static final List<String> CONTROLLER_SETTINGS = List.of("auto.leader.rebalance.enable", "leader.imbalance.check.interval.seconds",
        "delete.topic.enable", "unclean.leader.election.enable", "num.partitions", "default.replication.factor", "min.insync.replicas",
        "broker.session.timeout.ms", "quota.window.num", "controller.quota.window.num", "controller.quota.window.size.seconds");
    static final List<String> FEATURES = List.of("transaction.version", "group.version", "streams.version", "share.version");
    /** The `--add-scram` arguments with which the current test formatted its cluster. */
    public static volatile List<String> scramArguments = List.of();

    final Node node;
    final KafkaConfig config;
    final boolean isBroker;
    final Properties values = new Properties();
    final Map<String, String> protocols = new LinkedHashMap<>();

    Settings(Node node) {
        this.node = node;
        config = node.config;
        isBroker = !node.isController();
        node.standIns.staticSettings.forEach((name, value) -> {
            if (value instanceof Password password) value = password.value();
            if (value instanceof Class<?> type) value = type.getName();
            if (value instanceof Collection<?> list) value = list.stream().map(String::valueOf).collect(Collectors.joining(","));
            if (value != null) values.put(name, value.toString());
        });
        config.effectiveListenerSecurityProtocolMap().forEach((name, protocol) -> protocols.put(name.value(), protocol.name));
    }

    Path write() throws Exception {
        if (Boolean.parseBoolean(values.getProperty("remote.log.storage.system.enable"))) throw new NeedsInternals("a tiered storage plugin");
        Path home = Files.createTempDirectory("node");
        setRole(home);
        Plugins.replace(values);
        // Kafka's tests identify the brokers on a PLAINTEXT controller listener with a principal builder. No node accepts such a
        // listener beside an authorizer that restricts anonymous clients.
        boolean isControllerPlain = "PLAINTEXT".equals(protocols.get(config.controllerListenerNames().get(0)));
        if (node.hasAuthorizer() && (!isBroker || isControllerPlain)) values.merge("super.users", "User:ANONYMOUS", (a, b) -> a + ";" + b);
        setListeners();
        setVoters();
        if (isBroker) copyClusterSettings();
        values.put("pykbroker.cluster.id", node.shared.clusterId());
        String release = System.getProperty("adapter.emulate", "");
        if (!release.isEmpty()) values.put("pykbroker.emulate", release);
        if (isBroker || !node.isCombined()) removeFormatting();
        try (var file = Files.newOutputStream(home.resolve("server.properties"))) { values.store(file, null); }
        return home.resolve("server.properties");
    }

    void setRole(Path home) {
        values.put("process.roles", node.isOneProcess() ? "broker,controller" : isBroker ? "broker" : "controller");
        if (isBroker) return;
        if (node.isCombined()) {
            values.put("node.id", "" + (CONTROLLER_ID_OFFSET + config.nodeId()));
            values.keySet().removeAll(List.of("broker.id", "log.dir", "log.dirs", "metadata.log.dir", "inter.broker.listener.name"));
        }
        values.putIfAbsent("log.dirs", home.resolve("log").toString());
    }

    void setListeners() throws Exception {
        List<String> listeners = new ArrayList<>(), advertised = new ArrayList<>();
        Map<String, String> chosen = new HashMap<>();
        for (String item : items("advertised.listeners")) if (!item.endsWith(":0")) chosen.put(listenerName(item), item);
        for (String item : items("listeners")) {
            String name = listenerName(item);
            boolean ofController = config.controllerListenerNames().contains(name);
            if (ofController ? isBroker && !node.isOneProcess() : !isBroker) continue;
            int port = node.port(name, Integer.parseInt(item.substring(item.lastIndexOf(':') + 1)));
            if (!isBroker) node.controller.socketServerFirstBoundPortFuture().complete(port);
            if (!ofController) {
                advertised.add(chosen.getOrDefault(name, name + "://localhost:" + port));
                String user = Plugins.fixedUser(values, name, protocols.get(name));
                if (user != null) port = relay(name, port, user);
                if (protocols.get(name).equals("PLAINTEXT") && (node.ownPort == 0 || name.equals("PLAINTEXT"))) node.ownPort = port;
            }
            listeners.add(name + "://localhost:" + port);
        }
        values.keySet().removeIf(name -> name.toString().endsWith(Plugins.PRINCIPAL_BUILDER));
        if (isBroker && (node.ownPort == 0 || node.ownUser != null || node.hasAuthorizer() || !node.relays.isEmpty())) {
            String own = addOwnListener();
            listeners.add(own);
            advertised.add(own);
        }
        values.put("listeners", String.join(",", listeners));
        values.remove("advertised.listeners");
        if (isBroker) values.put("advertised.listeners", String.join(",", advertised));
        values.put("listener.security.protocol.map", protocols.entrySet().stream().map(e -> e.getKey() + ":" + e.getValue()).collect(Collectors.joining(",")));
    }

    List<String> items(String setting) {
        return Arrays.stream(values.getProperty(setting, "").split(",")).map(String::trim).filter(item -> !item.isEmpty()).toList();
    }

    static String listenerName(String item) {
        return item.split(":")[0].toUpperCase();
    }

    /** Makes every client of {@code port} authenticate as the user, and returns the port for the node's listener. */
    int relay(String listener, int port, String user) throws IOException {
        ServerSocket server = new ServerSocket(port);
        node.relays.add(server);
        int inner = Node.freePort();
        Wire.relay(server, inner, user);
        requireUser(listener, user);
        return inner;
    }

    String addOwnListener() throws IOException {
        node.ownPort = node.port(LISTENER, 0);
        node.ownUser = USER;
        requireUser(LISTENER, USER);
        values.merge("super.users", "User:" + USER, (a, b) -> a + ";" + b);
        if (!node.relays.isEmpty()) {  // A relay accepts no SASL handshake, so brokers cannot connect through one.
            values.remove("security.inter.broker.protocol");
            values.put("inter.broker.listener.name", LISTENER);
            values.put("sasl.mechanism.inter.broker.protocol", "PLAIN");
        }
        return LISTENER + "://localhost:" + node.ownPort;
    }

    void requireUser(String listener, String user) {
        String prefix = "listener.name." + listener.toLowerCase();
        protocols.put(listener, "SASL_PLAINTEXT");
        values.put(prefix + ".sasl.enabled.mechanisms", "PLAIN");
        values.put(prefix + ".plain.sasl.jaas.config", Plugins.plainUsers(user, Map.of(user, Wire.PASSWORD)));
        values.put(prefix + ".plain.connections.max.reauth.ms", "0");  // Wire does not re-authenticate.
    }

    void setVoters() throws Exception {
        List<String> voters = new ArrayList<>();
        node.shared.controllerQuorumVotersFuture().get().forEach((id, address) -> {
            boolean isSplit = node.cluster().anyMatch(other -> other.config.nodeId() == id && other.isCombined() && !other.isOneProcess());
            voters.add((isSplit ? CONTROLLER_ID_OFFSET + id : id) + "@localhost:" + address.getPort());
        });
        if (voters.isEmpty()) throw new NeedsInternals("a dynamic KRaft quorum");
        values.put("controller.quorum.voters", String.join(",", voters));
    }

    /** Copies what Kafka takes from its controller's settings and from formatting: feature levels and SCRAM users. */
    void copyClusterSettings() {
        ControllerServer first = node.cluster().filter(Node::isController).findFirst().orElseThrow().controller;
        for (String feature : FEATURES) values.put("pykbroker." + feature, "" + first.bootstrapMetadata().featureLevel(feature));
        for (String name : CONTROLLER_SETTINGS)
            if (first.config().originals().get(name) != null) values.putIfAbsent(name, first.config().originals().get(name).toString());
        Pattern credential = Pattern.compile(".*\\[name=(.*),password=(.*)]");
        String users = scramArguments.stream().map(text -> credential.matcher(text).replaceFirst("$1=\"$2\"")).distinct().collect(Collectors.joining(" "));
        if (!users.isEmpty()) values.put("pykbroker.create.users", users);
    }

    /** Deletes the files that KRaft's formatter wrote, because pykbroker refuses a KRaft directory. */
    void removeFormatting() throws IOException {
        for (String directory : node.shared.metaPropsEnsemble().logDirProps().keySet()) {
            Path formatted = Path.of(directory, "meta.properties");
            if (Files.isRegularFile(formatted) && Files.readString(formatted).contains("version=1")) {
                Files.delete(formatted);
                Files.deleteIfExists(Path.of(directory, "bootstrap.checkpoint"));
            }
        }
    }
}
