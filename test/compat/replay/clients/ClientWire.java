// ClientWire is a Wire that builds any request from JSON and returns the response as JSON. Sending
// and receiving are separate, because some responses depend on other clients.
import com.fasterxml.jackson.databind.*;
import com.fasterxml.jackson.databind.node.*;
import java.io.*;
import java.net.*;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.util.*;
import java.util.regex.*;
import org.apache.kafka.common.errors.UnsupportedVersionException;
import org.apache.kafka.common.message.*;
import org.apache.kafka.common.protocol.*;
import org.apache.kafka.common.record.internal.*;

final class ClientWire extends Wire {
    private record Sent(ApiKeys key, short version) { }

    private final Deque<Sent> unanswered = new ArrayDeque<>();

    ClientWire(String address, String clientId) throws IOException { super(address, clientId); }

    boolean waits() { return !unanswered.isEmpty(); }

    static int latest(String api) { return ApiMessageType.fromApiKey(key(api).id).highestSupportedVersion(false); }

    void send(String api, int version, JsonNode request) throws IOException {
        ApiKeys key = key(api);
        short v = (short) version;
        int more = request.path("moreBytes").asInt(); // excess bytes at the end, or missing ones if negative
        ByteBuffer body;
        try {
            body = body(api, coded(key, v), request.has("moreBytes") ? ((ObjectNode) request.deepCopy()).without("moreBytes") : request);
        } catch (ReflectiveOperationException | RuntimeException e) {
            throw new IllegalArgumentException(api + " v" + version + " " + request + ": " + e, e);
        }
        if (more < 0) body.limit(Math.max(0, body.limit() + more));
        try {
            out.write(frame(key, v, coded(key, v), body, Math.max(0, more)));
        } catch (SocketException e) { /* receive tells */ }
        if (!Talk.API || key != ApiKeys.PRODUCE || request.path("acks").asInt() != 0) unanswered.add(new Sent(key, v));
    }

    /** A request in a nonexistent version is encoded like the nearest existing one. */
    private static short coded(ApiKeys key, short version) {
        return (short) Math.max(key.oldestVersion(), Math.min(version, ApiMessageType.fromApiKey(key.id).highestSupportedVersion(true)));
    }

    private static final Pattern TOO_NEW = Pattern.compile("non-default (\\w+) at version");

    /** The scenarios of api/ omit fields that don't exist in a version. */
    private static ByteBuffer body(String api, short version, JsonNode request) throws ReflectiveOperationException {
        while (true) try {
            return encode(build(messageClass(api + "Request"), request), version);
        } catch (UnsupportedVersionException e) {
            Matcher field = TOO_NEW.matcher(e.getMessage());
            if (!Talk.API || !field.find()) throw e;
            request = request.deepCopy();
            for (JsonNode o : request.findParents(field.group(1))) ((ObjectNode) o).remove(field.group(1));
        }
    }

    /** Returns the response to the oldest request, or null if none arrives in time. */
    JsonNode receive(int milliseconds) throws IOException {
        Sent sent = unanswered.getFirst();
        try {
            socket.setSoTimeout(Math.max(1, milliseconds));
            in.mark(1);
            if (in.read() < 0) return closed();
            in.reset();
            socket.setSoTimeout(10000);
            byte[] answer = readFrame();
            unanswered.removeFirst();
            // ApiVersions responds to an unknown version in version 0.
            short version = sent.key == ApiKeys.API_VERSIONS && sent.version > sent.key.latestVersion() ? 0 : coded(sent.key, sent.version);
            ApiMessage message = decode(answer, sent.key, sent.version, version);
            JsonNode json = write(message, version);
            addRecords(message, json);
            return json;
        } catch (SocketTimeoutException e) {
            return null;
        } catch (EOFException | SocketException e) { return closed(); }
    }

    private JsonNode closed() {
        unanswered.clear();
        return JSON.createObjectNode().put("connection", "closed");
    }

    /** Kafka's converter omits record batches. This adds them in a readable format. */
    private static void addRecords(ApiMessage message, JsonNode json) {
        if (message instanceof FetchResponseData fetch) {
            for (int i = 0; i < fetch.responses().size(); i++) for (int j = 0; j < fetch.responses().get(i).partitions().size(); j++)
                addRecords(fetch.responses().get(i).partitions().get(j).records(), json.at("/responses/" + i + "/partitions/" + j));
        } else if (message instanceof ShareFetchResponseData fetch) {
            int i = 0;
            for (var topic : fetch.responses()) {
                for (int j = 0; j < topic.partitions().size(); j++) addRecords(topic.partitions().get(j).records(), json.at("/responses/" + i + "/partitions/" + j));
                i++;
            }
        }
    }

    private static void addRecords(BaseRecords records, JsonNode partition) {
        ArrayNode batches = ((ObjectNode) partition).putArray("records");
        if (!(records instanceof MemoryRecords memory)) return;
        for (RecordBatch b : memory.batches()) {
            ObjectNode o = batches.addObject().put("baseOffset", b.baseOffset());
            if (b.producerId() >= 0) o.put("producerId", b.producerId()).put("producerEpoch", b.producerEpoch()).put("baseSequence", b.baseSequence());
            if (b.isTransactional()) o.put("transactional", true);
            ArrayNode values = o.putArray("values");
            for (org.apache.kafka.common.record.internal.Record r : b)
                values.add(b.isControlBatch() ? ControlRecordType.parse(r.key()).name() : !r.hasValue() ? null : StandardCharsets.UTF_8.decode(r.value()).toString());
            if (Talk.API) Batches.describe(b, o);
        }
    }

    private static Message build(Class<?> type, JsonNode n) throws ReflectiveOperationException {
        return (Message) build(type, n, ClientWire::bytes, Batches::build);
    }

    /** Bytes are plain text, or an object for the subscription or assignment of a real consumer. */
    private static byte[] bytes(JsonNode n) throws ReflectiveOperationException {
        if (!n.isObject()) return n.asText().getBytes(StandardCharsets.UTF_8);
        boolean assignment = n.has("assignedPartitions");
        Message message = build(assignment ? ConsumerProtocolAssignment.class : ConsumerProtocolSubscription.class, n);
        ByteBuffer b = MessageUtil.toVersionPrefixedByteBuffer((short) n.path("version").asInt(assignment ? 0 : 3), message);
        byte[] bytes = new byte[b.remaining()];
        b.get(bytes);
        return bytes;
    }

    /** The timestamp of all records. A server expires producers whose last record is old. */
    static final long TIME = System.currentTimeMillis();
}
