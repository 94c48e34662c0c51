// Wire: one connection to a Kafka broker or controller. It logs in with SASL/PLAIN, sends any request given as JSON
// and returns the answer as JSON, both in the form of Kafka's own …DataJsonConverter classes.
import com.fasterxml.jackson.core.json.JsonReadFeature;
import com.fasterxml.jackson.databind.*;
import com.fasterxml.jackson.databind.json.JsonMapper;
import com.fasterxml.jackson.databind.node.*;
import java.io.*;
import java.lang.reflect.*;
import java.net.*;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.util.*;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.message.*;
import org.apache.kafka.common.protocol.*;
import org.apache.kafka.common.record.internal.*;

final class Wire implements Closeable {
    static final JsonMapper JSON = JsonMapper.builder().enable(JsonReadFeature.ALLOW_UNQUOTED_FIELD_NAMES, JsonReadFeature.ALLOW_SINGLE_QUOTES).build();

    private final Socket socket = new Socket();
    private final DataInputStream in;
    private final OutputStream out;
    private int correlation;

    Wire(String address) throws IOException {
        int colon = address.lastIndexOf(':');
        socket.connect(new InetSocketAddress(address.substring(0, colon), Integer.parseInt(address.substring(colon + 1))), 5000);
        socket.setTcpNoDelay(true);
        socket.setSoTimeout(15000);
        in = new DataInputStream(new BufferedInputStream(socket.getInputStream()));
        out = socket.getOutputStream();
    }

    Wire(String address, String user, String password) throws IOException {
        this(address);
        ask("SaslHandshake", 1, JSON.createObjectNode().put("mechanism", "PLAIN"));
        JsonNode said = ask("SaslAuthenticate", 2, JSON.createObjectNode().put("authBytes", ("\0" + user + "\0" + password).getBytes(StandardCharsets.UTF_8)));
        if (said.path("errorCode").asInt(-1) != 0) throw new IOException("log-in of " + user + " at " + address + ": " + said);
    }

    /** Sends a request and waits. {"connection": "closed"} or {"connection": "silent"} stand for an answer that didn't come. */
    JsonNode ask(String api, int version, JsonNode request) throws IOException {
        ApiKeys key = ApiKeys.valueOf(ApiMessageType.valueOf(constant(api)).name());
        ByteBuffer body = bytes(read(api + "Request", request, (short) version), (short) version);
        return ask(key, version, body, key.id == 0 && request.path("acks").asInt() == 0 ? 500 : 5000);
    }

    JsonNode ask(ApiKeys key, int version, ByteBuffer body, int patience) throws IOException {
        short v = (short) version;
        RequestHeaderData header = new RequestHeaderData().setRequestApiKey(key.id).setRequestApiVersion(v).setClientId("acl").setCorrelationId(++correlation);
        ByteBuffer head = bytes(header, key.requestHeaderVersion(v));
        ByteBuffer frame = ByteBuffer.allocate(4 + head.remaining() + body.remaining()).putInt(head.remaining() + body.remaining()).put(head).put(body);
        socket.setSoTimeout(patience);
        try {
            out.write(frame.array());
            byte[] answer = new byte[in.readInt()];
            in.readFully(answer);
            ByteBuffer b = ByteBuffer.wrap(answer);
            new ResponseHeaderData(new ByteBufferAccessor(b), key.responseHeaderVersion(v));
            ApiMessage data = ApiMessageType.fromApiKey(key.id).newResponse();
            data.read(new ByteBufferAccessor(b), v);
            return write(data, v);
        } catch (SocketTimeoutException e) {
            return JSON.createObjectNode().put("connection", "silent");
        } catch (EOFException | SocketException e) {
            return JSON.createObjectNode().put("connection", "closed");
        }
    }

    /** Sends one frame of any bytes; null if the connection closes instead of an answer. */
    byte[] raw(byte[] frame) throws IOException {
        try {
            out.write(ByteBuffer.allocate(4 + frame.length).putInt(frame.length).put(frame).array());
            byte[] answer = new byte[in.readInt()];
            in.readFully(answer);
            return answer;
        } catch (EOFException | SocketException e) { return null; }
    }

    /** How many milliseconds the other side takes to close the connection, or -1 if it doesn't within the patience. */
    long closedAfter(int patience) throws IOException {
        long start = System.nanoTime();
        socket.setSoTimeout(patience);
        try {
            while (in.read() >= 0) { }
        } catch (SocketTimeoutException e) {
            return -1;
        } catch (SocketException e) { }
        return (System.nanoTime() - start) / 1_000_000;
    }

    @Override public void close() throws IOException { socket.close(); }

    static ByteBuffer bytes(ApiMessage data, short version) { return MessageUtil.toByteBufferAccessor(data, version).buffer(); }

    /** "ListOffsets" -> "LIST_OFFSETS" */
    static String constant(String api) {
        for (ApiMessageType t : ApiMessageType.values()) if (t.name.equals(api)) return t.name();
        throw new IllegalArgumentException("no such API: " + api);
    }

    // ---- JSON, by Kafka's converters ----------------------------------------------------------------------------------

    private static final Map<String, Method> converters = new java.util.concurrent.ConcurrentHashMap<>();

    private static Method converter(String message, String method) {
        return converters.computeIfAbsent(message + "." + method, k -> {
            try {
                for (Method m : Class.forName("org.apache.kafka.common.message." + message + "DataJsonConverter").getMethods())
                    if (m.getName().equals(method) && (method.equals("read") || m.getParameterCount() == 3)) return m;
                throw new IllegalStateException(k);
            } catch (ClassNotFoundException e) { throw new IllegalStateException(e); }
        });
    }

    static ApiMessage read(String message, JsonNode json, short version) {
        try {
            return (ApiMessage) converter(message, "read").invoke(null, json, version);
        } catch (ReflectiveOperationException e) { throw new IllegalArgumentException(message + " v" + version + ": " + e.getCause(), e.getCause()); }
    }

    static JsonNode write(ApiMessage data, short version) {
        String message = data.getClass().getSimpleName().replaceFirst("Data$", "");
        try {
            return (JsonNode) converter(message, "write").invoke(null, data, version, true);
        } catch (ReflectiveOperationException e) { throw new IllegalArgumentException(message + " v" + version + ": " + e.getCause(), e.getCause()); }
    }

    /** Completes a request of which only the interesting fields are given: the others get the defaults of Kafka's classes. */
    static JsonNode complete(String api, int version, JsonNode some) {
        try {
            Class<?> type = Class.forName("org.apache.kafka.common.message." + api + "RequestData");
            JsonNode full = write((ApiMessage) build(type, some), (short) version);
            keepRecords(some, full);
            return full;
        } catch (ReflectiveOperationException e) { throw new IllegalArgumentException(api + " v" + version + " " + some, e); }
    }

    /** Kafka's converter prints record batches as empty; put the given ones back. */
    private static void keepRecords(JsonNode some, JsonNode full) {
        some.fields().forEachRemaining(e -> {
            if (e.getKey().equals("records")) ((ObjectNode) full).set("records", e.getValue());
            else if (e.getValue().isObject()) keepRecords(e.getValue(), full.path(e.getKey()));
            else if (e.getValue().isArray()) for (int i = 0; i < e.getValue().size(); i++) keepRecords(e.getValue().get(i), full.path(e.getKey()).path(i));
        });
    }

    private static Object build(Type type, JsonNode n) throws ReflectiveOperationException {
        if (n.isNull()) return null;
        if (type == String.class) return n.asText();
        if (type == boolean.class) return n.asBoolean();
        if (type == byte.class || type == Byte.class) return (byte) n.asInt();
        if (type == short.class || type == Short.class) return (short) n.asInt();
        if (type == int.class || type == Integer.class) return n.asInt();
        if (type == long.class || type == Long.class) return n.asLong();
        if (type == double.class) return n.asDouble();
        if (type == Uuid.class) return Uuid.fromString(n.asText());
        if (type == byte[].class) return Base64.getDecoder().decode(n.asText());
        if (type == ByteBuffer.class) return ByteBuffer.wrap(Base64.getDecoder().decode(n.asText()));
        if (type == BaseRecords.class) return MemoryRecords.EMPTY;
        Class<?> c = (Class<?>) (type instanceof ParameterizedType p ? p.getRawType() : type);
        if (Collection.class.isAssignableFrom(c)) {
            Type element = ((ParameterizedType) (c == List.class ? type : c.getGenericSuperclass())).getActualTypeArguments()[0];
            @SuppressWarnings("unchecked") Collection<Object> list = c == List.class ? new ArrayList<>() : (Collection<Object>) c.getConstructor().newInstance();
            for (JsonNode e : n) list.add(build(element, e));
            return list;
        }
        Object o = c.getConstructor().newInstance();
        for (var e : (Iterable<Map.Entry<String, JsonNode>>) n::fields) {
            Field f = c.getDeclaredField(e.getKey());
            f.setAccessible(true);
            f.set(o, build(f.getGenericType(), e.getValue()));
        }
        return o;
    }
}
