// Wire is a connection to a Kafka broker or controller. It writes requests and reads responses, and
// converts them from and to JSON, in the format of Kafka's own JsonConverter classes. Each folder
// has a link to this file, and a subclass that decides how to wait for a response.
import com.fasterxml.jackson.core.json.JsonReadFeature;
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.json.JsonMapper;
import java.io.*;
import java.lang.reflect.*;
import java.net.*;
import java.nio.ByteBuffer;
import java.util.*;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.message.*;
import org.apache.kafka.common.protocol.*;
import org.apache.kafka.common.record.internal.BaseRecords;

abstract class Wire implements Closeable {
    static final JsonMapper JSON = JsonMapper.builder()
        .enable(JsonReadFeature.ALLOW_UNQUOTED_FIELD_NAMES, JsonReadFeature.ALLOW_SINGLE_QUOTES).build();

    final Socket socket = new Socket();
    final DataInputStream in;
    final OutputStream out;
    private final String clientId;
    /** The correlation ID of the last request. */
    int correlation;

    Wire(String address, String clientId) throws IOException {
        int colon = address.lastIndexOf(':');
        socket.connect(new InetSocketAddress(address.substring(0, colon), Integer.parseInt(address.substring(colon + 1))), 5000);
        socket.setTcpNoDelay(true);
        in = new DataInputStream(new BufferedInputStream(socket.getInputStream()));
        out = socket.getOutputStream();
        this.clientId = clientId;
    }

    @Override public void close() { try { socket.close(); } catch (IOException e) { } }

    /**
     * Returns the frame of the next request. Its header names version, but has the format of the
     * version coded. padding is a number of zeros after the body.
     */
    byte[] frame(ApiKeys key, short version, short coded, ByteBuffer body, int padding) {
        RequestHeaderData header = new RequestHeaderData().setRequestApiKey(key.id).setRequestApiVersion(version)
            .setClientId(clientId).setCorrelationId(++correlation);
        ByteBuffer head = encode(header, key.requestHeaderVersion(coded));
        int size = head.remaining() + body.remaining() + padding;
        return ByteBuffer.allocate(4 + size).putInt(size).put(head).put(body).array();
    }

    /** Reads a frame and returns it without its size. */
    byte[] readFrame() throws IOException {
        byte[] frame = new byte[in.readInt()];
        in.readFully(frame);
        return frame;
    }

    static ByteBuffer encode(Message data, short version) { return MessageUtil.toByteBufferAccessor(data, version).buffer(); }

    /** Decodes the response to a request of the given version. Its body has the version coded. */
    static ApiMessage decode(byte[] frame, ApiKeys key, short version, short coded) {
        ByteBufferAccessor b = new ByteBufferAccessor(ByteBuffer.wrap(frame));
        new ResponseHeaderData(b, key.responseHeaderVersion(version));
        ApiMessage data = ApiMessageType.fromApiKey(key.id).newResponse();
        data.read(b, coded);
        return data;
    }

    /** Returns the API with a name such as ListOffsets. */
    static ApiKeys key(String api) {
        for (ApiMessageType t : ApiMessageType.values()) if (t.name.equals(api)) return ApiKeys.forId(t.apiKey());
        throw new IllegalArgumentException("no such API: " + api);
    }

    // ---- JSON ---------------------------------------------------------------------------------

    /** Returns the class of a message with a name such as FetchRequest. */
    static Class<?> messageClass(String message) {
        try {
            return Class.forName("org.apache.kafka.common.message." + message + "Data");
        } catch (ClassNotFoundException e) { throw new IllegalArgumentException("no such message: " + message, e); }
    }

    /** Converts a message to JSON. Kafka's converter omits record batches. */
    static JsonNode write(Message data, int version) { return (JsonNode) convert(data.getClass(), "write", data, (short) version, true); }

    /** Converts JSON with all fields to a message. */
    static ApiMessage read(String message, JsonNode json, short version) { return (ApiMessage) convert(messageClass(message), "read", json, version); }

    private static final Map<String, Method> converters = new ConcurrentHashMap<>();

    private static Object convert(Class<?> type, String method, Object... args) {
        Method converter = converters.computeIfAbsent(type.getName() + "." + method, name -> {
            try {
                for (Method m : Class.forName(type.getName() + "JsonConverter").getMethods())
                    if (m.getName().equals(method) && m.getParameterCount() == args.length) return m;
                throw new IllegalStateException(name);
            } catch (ClassNotFoundException e) { throw new IllegalStateException(e); }
        });
        try {
            return converter.invoke(null, args);
        } catch (ReflectiveOperationException e) { throw new IllegalArgumentException(type.getSimpleName() + " v" + args[1] + ": " + e.getCause(), e.getCause()); }
    }

    /** Reads a field that each folder's scenarios spell in their own way. */
    interface Notation<T> { T read(JsonNode n) throws ReflectiveOperationException; }

    static byte[] base64(JsonNode n) { return Base64.getDecoder().decode(n.asText()); }

    /** Builds a value from JSON. Fields that are missing keep the defaults of Kafka's classes. */
    static Object build(Type type, JsonNode n, Notation<byte[]> bytes, Notation<BaseRecords> records) throws ReflectiveOperationException {
        if (n.isNull()) return null;
        if (type == String.class) return n.asText();
        if (type == boolean.class) return n.asBoolean();
        if (type == byte.class || type == Byte.class) return (byte) n.asInt();
        if (type == short.class || type == Short.class) return (short) n.asInt();
        if (type == int.class || type == Integer.class) return n.asInt();
        if (type == long.class || type == Long.class) return n.asLong();
        if (type == double.class) return n.asDouble();
        if (type == Uuid.class) return Uuid.fromString(n.asText());
        if (type == byte[].class) return bytes.read(n);
        if (type == ByteBuffer.class) return ByteBuffer.wrap(bytes.read(n));
        if (type == BaseRecords.class) return records.read(n);
        Class<?> c = (Class<?>) (type instanceof ParameterizedType p ? p.getRawType() : type);
        if (Collection.class.isAssignableFrom(c)) {
            Type element = ((ParameterizedType) (c == List.class ? type : c.getGenericSuperclass())).getActualTypeArguments()[0];
            @SuppressWarnings("unchecked") Collection<Object> list =
                c == List.class ? new ArrayList<>() : (Collection<Object>) c.getConstructor().newInstance();
            for (JsonNode e : n) list.add(build(element, e, bytes, records));
            return list;
        }
        Object o = c.getConstructor().newInstance();
        for (var e : (Iterable<Map.Entry<String, JsonNode>>) n::fields) {
            // An embedded message names the version in which it is encoded.
            if (e.getKey().equals("version") && o instanceof Message && !hasField(c, "version")) continue;
            Field f = c.getDeclaredField(e.getKey());
            f.setAccessible(true);
            f.set(o, build(f.getGenericType(), e.getValue(), bytes, records));
        }
        return o;
    }

    private static boolean hasField(Class<?> c, String name) {
        return Arrays.stream(c.getDeclaredFields()).anyMatch(f -> f.getName().equals(name));
    }
}
