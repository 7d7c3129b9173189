package adapter;

import java.io.*;
import java.lang.reflect.*;
import java.util.*;
import java.util.concurrent.CompletableFuture;
import java.util.stream.Stream;
import javassist.util.proxy.MethodFilter;
import javassist.util.proxy.ProxyFactory;
import kafka.server.KafkaConfig;
import org.apache.kafka.common.*;
import org.apache.kafka.common.acl.*;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.internals.Plugin;
import org.apache.kafka.common.message.*;
import org.apache.kafka.common.metadata.*;
import org.apache.kafka.common.network.ListenerName;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.requests.*;
import org.apache.kafka.common.requests.DescribeConfigsResponse.ConfigSource;
import org.apache.kafka.image.*;
import org.apache.kafka.metadata.BrokerState;
import org.apache.kafka.metadata.KRaftMetadataCache;
import org.apache.kafka.raft.LeaderAndEpoch;
import org.apache.kafka.server.authorizer.*;
import org.apache.kafka.server.common.KRaftVersion;
import org.apache.kafka.storage.internals.log.LogConfig;
import scala.Option;

/**
 * Stand-ins for the objects that tests read from a broker's memory, such as the metadata cache, logs and ACLs. They send requests to
 * the node. A call that no request can replace throws {@link NeedsInternals}.
 */
final class StandIns {
    static final MethodFilter NOT_FINALIZE = method -> !method.getName().equals("finalize");

    final Node node;
    final KafkaConfig config;
    final Map<String, Object> staticSettings;
    Properties dynamicSettings = new Properties();
    MetadataResponseData last = new MetadataResponseData();

    StandIns(Node node) {
        this.node = node;
        config = node.config;
        staticSettings = config.originals();
    }

    /** Returns the node's metadata, or the last that it returned if it has stopped. */
    MetadataResponseData metadata() throws IOException {
        if (node.isRunning() || node.isController()) last = node.ask(new MetadataRequestData().setTopics(null).setAllowAutoTopicCreation(false), 12);
        return last;
    }

    /** Kafka's own metadata cache, filled from this node's Metadata response. */
    Object metadataCache(String method, Class<?>[] types, Object[] arguments) throws Exception {
        MetadataDelta delta = new MetadataDelta.Builder().setImage(MetadataImage.EMPTY).build();
        MetadataResponseData metadata = metadata();
        for (var broker : metadata.brokers()) {
            var record = new RegisterBrokerRecord().setBrokerId(broker.nodeId()).setRack(broker.rack()).setFenced(false);
            node.brokers().filter(other -> other.config.nodeId() == broker.nodeId()).reduce((a, b) -> b).ifPresent(other ->
                other.ports.forEach((name, port) -> record.endPoints().add(new RegisterBrokerRecord.BrokerEndpoint().setName(name).setHost("localhost").setPort(port))));
            delta.replay(record);
        }
        for (var topic : metadata.topics()) {
            if (topic.partitions().isEmpty()) continue;
            delta.replay(new TopicRecord().setName(topic.name()).setTopicId(topic.topicId()));
            for (var p : topic.partitions())
                delta.replay(new PartitionRecord().setTopicId(topic.topicId()).setPartitionId(p.partitionIndex()).setLeader(p.leaderId())
                    .setLeaderEpoch(p.leaderEpoch()).setReplicas(p.replicaNodes()).setIsr(p.isrNodes()));
        }
        var cache = new KRaftMetadataCache(config.nodeId(), () -> KRaftVersion.KRAFT_VERSION_0);
        cache.setImage(delta.apply(MetadataProvenance.EMPTY));
        try {
            return cache.getClass().getMethod(method, types).invoke(cache, arguments);
        } catch (InvocationTargetException error) {
            throw (Exception) error.getCause();
        }
    }

    Properties describe(ConfigResource.Type type, String name, ConfigSource... sources) throws IOException {
        var resource = new DescribeConfigsRequestData.DescribeConfigsResource().setResourceType(type.id()).setResourceName(name).setConfigurationKeys(null);
        DescribeConfigsResponseData response = node.ask(new DescribeConfigsRequestData().setResources(List.of(resource)), 4);
        Properties found = new Properties();
        for (var entry : response.results().get(0).configs())
            if (entry.value() != null && List.of(sources).contains(ConfigSource.forId(entry.configSource()))) found.put(entry.name(), entry.value());
        return found;
    }

    Properties overrides(String topic) throws IOException {
        return describe(ConfigResource.Type.TOPIC, topic, ConfigSource.TOPIC_CONFIG);
    }

    synchronized void refreshConfig() throws IOException {
        Properties described = describe(ConfigResource.Type.BROKER, "" + config.nodeId(), ConfigSource.DYNAMIC_BROKER_CONFIG, ConfigSource.DYNAMIC_DEFAULT_BROKER_CONFIG);
        if (described.equals(dynamicSettings)) return;
        dynamicSettings = described;
        Properties all = new Properties();
        all.putAll(staticSettings);
        all.putAll(described);
        config.updateCurrentConfig(KafkaConfig.fromProps(all, false));
    }

    /** Returns the log's directory. Between the two renames that end a move, only the future log exists, and after them it is the current one. */
    File logDirectory(TopicPartition partition) {
        List<File> paths = config.logDirs().stream().map(directory -> new File(directory, partition.toString()).getAbsoluteFile()).toList();
        return paths.stream().filter(File::isDirectory).findFirst()
            .or(() -> paths.stream().filter(path -> hasFutureLog(path) || path.isDirectory()).findFirst()).orElse(null);
    }

    static boolean hasFutureLog(File log) {
        String[] names = log.getParentFile().list((parent, name) -> name.startsWith(log.getName() + ".") && name.endsWith("-future"));
        return names != null && names.length > 0;
    }

    Optional<MetadataResponseData.MetadataResponsePartition> state(TopicPartition partition) throws IOException {
        return Stream.ofNullable(metadata().topics().find(partition.topic())).flatMap(topic -> topic.partitions().stream())
            .filter(p -> p.partitionIndex() == partition.partition()).findFirst();
    }

    boolean leads(TopicPartition partition) throws IOException {
        return node.isRunning() && state(partition).filter(p -> p.leaderId() == config.nodeId()).isPresent();
    }

    long offset(TopicPartition partition, int replica, long timestamp) throws IOException {
        var topic = new ListOffsetsRequestData.ListOffsetsTopic().setName(partition.topic()).setPartitions(List.of(
            new ListOffsetsRequestData.ListOffsetsPartition().setPartitionIndex(partition.partition()).setTimestamp(timestamp)));
        ListOffsetsResponseData response = node.ask(new ListOffsetsRequestData().setReplicaId(replica).setTopics(List.of(topic)), 7);
        return response.topics().get(0).partitions().get(0).offset();
    }

    static Object optional(Class<?> type, Object value) {
        return type == Optional.class ? Optional.ofNullable(value) : type == Option.class ? Option.apply(value) : value;
    }

    Object part(String name, Class<?> type, TopicPartition partition) {
        return standIn(type, (method, arguments) -> {
            if (name.equals("metadataCache") && !Set.of("topicConfig", "config", "groupConfig", "features", "metadataVersion", "getAliveBrokerEpoch").contains(method.getName()))
                return metadataCache(method.getName(), method.getParameterTypes(), arguments);
            return answer(name + "." + method.getName(), method.getReturnType(), arguments, partition);
        });
    }

    /** Returns the result of the call {@code what}, which is a method of the server or "PART.METHOD". */
    @SuppressWarnings("unchecked")
    Object answer(String what, Class<?> type, Object[] arguments, TopicPartition partition) throws Exception {
        String name = what.substring(what.indexOf('.') + 1);
        if (arguments != null && arguments.length > 0 && arguments[0] instanceof TopicPartition given) partition = given;
        switch (what) {
            case "startup": node.start(); return null;
            case "shutdown": node.stop(); return null;
            case "awaitShutdown": while (node.isRunning()) Thread.sleep(20); return null;
            case "isShutdown": return !node.isRunning();
            case "brokerState": return !node.isRunning() ? BrokerState.NOT_RUNNING : BrokerState.RUNNING;
            case "boundPort", "socketServer.boundPort":
                if (node.isController()) throw new NeedsInternals("a KRaft controller listener");
                Integer port = node.ports.get(((ListenerName) arguments[0]).value());
                if (port == null) throw new KafkaException("No listener " + arguments[0]);
                return port;
            case "socketServer", "tokenCache", "metadataCache", "replicaManager", "logManager", "groupCoordinator", "transactionCoordinator", "shareCoordinator", "controller", "raftManager",
                 "dataPlaneRequestProcessor", "dataPlaneRequestProcessor.metadataCache", "replicaManager.logManager", "replicaManager.metadataCache":
                return part(name, type, null);
            case "raftManager.replicatedLog", "raftManager.raftLog": return part("raftLog", type, null);
            case "raftManager.client": return part("raftClient", type, null);
            case "raftClient.leaderAndEpoch": return new LeaderAndEpoch(OptionalInt.of(node.cluster().filter(Node::isController).findFirst().orElseThrow().config.nodeId()), 1);
            case "raftLog.endOffset": Thread.sleep(100); return type.getConstructor(long.class).newInstance(0L);  // Lets changes reach all nodes.
            case "controller.isActive", "dataPlaneRequestProcessor.isConsumerGroupProtocolEnabled": return true;
            case "controller.waitForReadyBrokers": return CompletableFuture.completedFuture(null);
            case "controller.findAllTopicIds":
                Map<String, Uuid> ids = new HashMap<>();
                metadata().topics().forEach(topic -> ids.put(topic.name(), topic.topicId()));
                return CompletableFuture.completedFuture(ids);
            case "socketServer.config", "replicaManager.config": return config;
            case "dataPlaneRequestProcessor.brokerId", "replicaManager.localBrokerId": return config.nodeId();
            case "dataPlaneRequestProcessor.clusterId": return node.shared.clusterId();
            case "groupCoordinator.groupMetadataTopicConfigs", "transactionCoordinator.transactionTopicConfigs", "transactionCoordinator.transactionStateTopicConfigs":
                Properties compacted = new Properties();
                compacted.put("cleanup.policy", "compact");
                return compacted;
            case "metadataCache.topicConfig": return overrides((String) arguments[0]);
            case "logManager.liveLogDirs":
                List<File> directories = config.logDirs().stream().map(File::new).toList();
                return type.isInstance(directories) ? directories : scala.jdk.javaapi.CollectionConverters.asScala(directories).toList();
            case "logManager.getLog$default$2": return false;
            case "logManager.getLog", "replicaManager.localLog", "replicaManager.getLog", "replicaManager.localLogOrException", "partition.log", "partition.localLogOrException", "partition.leaderLogIfLocal":
                if (what.equals("logManager.getLog") && arguments.length > 1 && (Boolean) arguments[1]) throw new NeedsInternals("future log");
                boolean present = logDirectory(partition) != null && (!name.startsWith("leader") || leads(partition));
                return optional(type, present ? part("log", org.apache.kafka.storage.internals.log.UnifiedLog.class, partition) : null);
            case "replicaManager.onlinePartition", "replicaManager.getPartitionOrException":
                return optional(type, logDirectory(partition) == null ? null : part("partition", kafka.cluster.Partition.class, partition));
            case "partition.isLeader": return leads(partition);
            case "partition.getLeaderEpoch": return state(partition).map(p -> p.leaderEpoch()).orElse(-1);
            case "partition.leaderReplicaIdOpt": return optional(type, state(partition).map(p -> p.leaderId()).filter(id -> id >= 0).orElse(null));
            case "tokenCache.tokens":
                DescribeDelegationTokenResponseData tokens = node.ask(new DescribeDelegationTokenRequestData().setOwners(null), 3);
                return new DescribeDelegationTokenResponse(tokens).tokens().stream().map(token -> token.tokenInfo()).toList();
            case "log.dir": return logDirectory(partition);
            case "log.parentDir": return logDirectory(partition).getParent();
            case "log.logStartOffset": return offset(partition, -2, -2);
            case "log.logEndOffset": return offset(partition, -2, -1);
            case "log.highWatermark": if (leads(partition)) return offset(partition, -1, -1); break;
            case "log.config": return new LogConfig(describe(ConfigResource.Type.TOPIC, partition.topic(), ConfigSource.values()), overrides(partition.topic()).stringPropertyNames());
            case "authorizerPlugin", "dataPlaneRequestProcessor.authorizerPlugin":
                return optional(type, node.hasAuthorizer() ? Plugin.wrapInstance(part("authorizer", Authorizer.class, null), null, "") : null);
            case "authorizer.acls":
                DescribeAclsResponseData described = node.ask(new DescribeAclsRequest.Builder((AclBindingFilter) arguments[0]).build().data(), 3);
                return DescribeAclsResponse.aclBindings(described.resources());
            case "authorizer.createAcls":
                var creations = ((List<AclBinding>) arguments[1]).stream().map(CreateAclsRequest::aclCreation).toList();
                CreateAclsResponseData created = node.ask(new CreateAclsRequestData().setCreations(creations), 3);
                return created.results().stream().map(r -> CompletableFuture.completedFuture(
                    r.errorCode() == 0 ? AclCreateResult.SUCCESS : new AclCreateResult(Errors.forCode(r.errorCode()).exception(r.errorMessage())))).toList();
            case "authorizer.deleteAcls":
                var filters = ((List<AclBindingFilter>) arguments[1]).stream().map(DeleteAclsRequest::deleteAclsFilter).toList();
                DeleteAclsResponseData deleted = node.ask(new DeleteAclsRequestData().setFilters(filters), 3);
                return deleted.filterResults().stream().map(r -> CompletableFuture.completedFuture(new AclDeleteResult(
                    r.matchingAcls().stream().map(acl -> new AclDeleteResult.AclBindingDeleteResult(DeleteAclsResponse.aclBinding(acl))).toList()))).toList();
            default:
        }
        throw new NeedsInternals(what);
    }

    interface Answer { Object to(Method method, Object[] arguments) throws Exception; }

    static Object standIn(Class<?> type, Answer answer) {
        InvocationHandler handler = (self, method, arguments) -> switch (method.getName()) {
            case "toString" -> "stand-in for " + type.getName();
            case "hashCode" -> System.identityHashCode(self);
            case "equals" -> self == arguments[0];
            default -> answer.to(method, arguments);
        };
        if (type.isInterface()) return java.lang.reflect.Proxy.newProxyInstance(type.getClassLoader(), new Class<?>[] {type}, handler);
        ProxyFactory factory = new ProxyFactory();
        factory.setSuperclass(type);
        factory.setFilter(NOT_FINALIZE);
        Object object = org.objenesis.ObjenesisHelper.newInstance(factory.createClass());
        ((javassist.util.proxy.Proxy) object).setHandler((self, method, original, arguments) -> handler.invoke(self, method, arguments));
        return object;
    }
}
