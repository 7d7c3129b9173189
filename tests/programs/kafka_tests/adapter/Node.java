package adapter;

import java.io.*;
import java.net.*;
import java.nio.ByteBuffer;
import java.nio.channels.*;
import java.nio.file.*;
import java.util.*;
import java.util.concurrent.*;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.locks.LockSupport;
import java.util.stream.Stream;
import kafka.server.*;
import org.apache.kafka.common.message.*;
import org.apache.kafka.common.protocol.ApiMessage;

/** The pykbroker process that replaces one of Kafka's BrokerServer or ControllerServer objects. Patched classes call the public methods. */
public final class Node {
    static final Map<Object, Node> NODES = Collections.synchronizedMap(new IdentityHashMap<>());
    static final AtomicInteger PORTS_USED = new AtomicInteger();
    static final long STOP_TIMEOUT_NS = TimeUnit.SECONDS.toNanos(60);
    public static volatile boolean hasAlteredConfigs;

    final SharedServer shared;
    final KafkaConfig config;
    final ControllerServer controller;
    final StandIns standIns;
    final int order = NODES.size();
    final Map<String, Integer> ports = new ConcurrentHashMap<>();
    final List<ServerSocket> relays = new ArrayList<>();
    volatile ProcessHandle process;
    volatile boolean isStarted, isReady;
    /** The port and the SASL user, if any, of the adapter's own requests. */
    int ownPort;
    String ownUser;
    Wire wire;

    Node(SharedServer shared, ControllerServer controller) {
        this.shared = shared;
        this.controller = controller;
        config = controller == null ? shared.brokerConfig() : shared.controllerConfig();
        standIns = new StandIns(this);
    }

    public static void register(Object server) {
        NODES.put(server, server instanceof ControllerServer c ? new Node(c.sharedServer(), c) : new Node(((BrokerServer) server).sharedServer(), null));
    }

    public static Object call(Object server, String method, Class<?> type, Object[] arguments) throws Exception {
        return NODES.get(server).standIns.answer(method, type, arguments, null);
    }

    /** Makes the server's KafkaConfig object show the dynamic settings that the node describes. */
    public static void refreshConfig(Object server) throws IOException {
        Node node = NODES.get(server);
        if (hasAlteredConfigs && node != null && node.isReady) node.standIns.refreshConfig();
    }

    /** Returns a metadata loader that has always caught up. */
    public static Object loader(Class<?> type) {
        return StandIns.standIn(type, (method, arguments) -> Long.MAX_VALUE);
    }

    public static Object raftManager(SharedServer shared, Class<?> type) {
        return all().stream().filter(node -> node.shared == shared && node.isStarted).findFirst().map(node -> node.standIns.part("raftManager", type, null)).orElse(null);
    }

    /** Waits until every running broker has the user's SCRAM credential. The test's timeout ends the wait. */
    public static void awaitUser(String name) throws Exception {
        var request = new DescribeUserScramCredentialsRequestData().setUsers(List.of(new DescribeUserScramCredentialsRequestData.UserName().setName(name)));
        for (Node node : all())
            while (!node.isController() && node.isRunning() && node.<DescribeUserScramCredentialsResponseData>ask(request, 0).results().get(0).errorCode() != 0)
                Thread.sleep(20);
    }

    static List<Node> all() {
        return Stream.of(NODES.values().toArray(new Node[0])).sorted(Comparator.comparing(node -> node.order)).toList();
    }

    /** Kills the nodes that the last test left running. */
    static void killAll() throws IOException {
        for (Node node : all()) {
            if (node.isRunning()) node.process.destroyForcibly();
            node.stop();
        }
        NODES.clear();
        hasAlteredConfigs = false;
    }

    Stream<Node> cluster() {
        return all().stream().filter(node -> node.shared.clusterId().equals(shared.clusterId()));
    }

    Stream<Node> brokers() {
        return cluster().filter(node -> !node.isController());
    }

    boolean isController() {
        return controller != null;
    }

    boolean isRunning() {
        return process != null;
    }

    boolean isCombined() {
        return config.processRoles().size() == 2;
    }

    /**
     * A combined node is one process only if it is alone, because tests stop a broker and expect its controller to continue.
     * With an authorizer, the controller needs a super user that the broker must not have.
     */
    boolean isOneProcess() {
        return isCombined() && !hasAuthorizer() && cluster().allMatch(node -> node.config.nodeId() == config.nodeId());
    }

    boolean hasAuthorizer() {
        return !String.valueOf(config.originals().getOrDefault("authorizer.class.name", "")).isEmpty();
    }

    /** Returns a port below the ephemeral range. The JVM has its own network namespace, so nothing else can take it. */
    static int freePort() {
        return 20_000 + PORTS_USED.getAndIncrement() % 10_000;
    }

    /** Takes over the port that the test kit has bound for a listener, or picks one. */
    int port(String listener, int wanted) throws IOException {
        if (!ports.containsKey(listener))
            try (var channel = shared.socketFactory().openServerSocket(listener, new InetSocketAddress("localhost", wanted == 0 ? freePort() : wanted), 1, -1)) {
                ports.put(listener, channel.socket().getLocalPort());
            }
        return ports.get(listener);
    }

    /** Has the fork server (worker.py) start the node, and waits until it is ready. */
    void start() throws Exception {
        isStarted = true;
        if (isRunning() || isController() && isOneProcess()) return;
        Path settings = new Settings(this).write();
        String options = "";
        for (String name : List.of("java.security.auth.login.config", "java.security.krb5.conf"))
            if (System.getProperty(name) != null) options += " -D" + name + "=" + System.getProperty(name);
        try (var channel = SocketChannel.open(UnixDomainSocketAddress.of(System.getProperty("adapter.socket")))) {
            channel.write(ByteBuffer.wrap((settings + "\n" + Run.log + "\n" + options + "\n").getBytes()));
            var lines = new BufferedReader(Channels.newReader(channel, "UTF-8"));
            process = ProcessHandle.of(Long.parseLong(lines.readLine())).orElse(null);
            isReady = lines.readLine() != null;
            if (isReady) return;
        }
        awaitExit();
        String reason = Files.readAllLines(Run.log).stream().filter(line -> line.startsWith("pykbroker:")).reduce("", (a, b) -> b);
        throw new RuntimeException("The node did not start: " + reason);
    }

    void stop() throws IOException {
        isReady = false;
        ProcessHandle running = process;
        if (running != null) running.destroy();
        awaitExit();
    }

    private void awaitExit() throws IOException {
        ProcessHandle running = process;
        for (long start = System.nanoTime(); running != null && running.isAlive(); LockSupport.parkNanos(10_000_000))
            if (System.nanoTime() - start > STOP_TIMEOUT_NS) {
                running.destroyForcibly();
                throw new IOException("Node " + config.nodeId() + " did not stop within 60 s");
            }
        for (ServerSocket relay : relays) relay.close();
        relays.clear();
        process = null;
        if (wire != null) wire.close();
        wire = null;
    }

    /** Sends a request to this broker, or to any broker if this is a controller. */
    synchronized <T> T ask(ApiMessage request, int version) throws IOException {
        if (isController()) return brokers().filter(Node::isRunning).findFirst().orElseThrow().ask(request, version);
        for (int attempt = 0; ; attempt++)
            try {
                if (wire == null) wire = new Wire(ownPort, ownUser);
                return wire.ask(request, version);
            } catch (IOException | java.nio.BufferUnderflowException error) {  // The broker closes idle and expired connections.
                if (wire != null) wire.close();
                wire = null;
                if (attempt > 0) throw error;
            }
    }
}
