// LoginWire is a Wire that can log in with SASL/PLAIN. It waits for each response.
import com.fasterxml.jackson.databind.*;
import com.fasterxml.jackson.databind.node.*;
import java.io.*;
import java.net.*;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import org.apache.kafka.common.protocol.*;
import org.apache.kafka.common.record.internal.*;

final class LoginWire extends Wire {
    LoginWire(String address) throws IOException {
        super(address, "acl");
        socket.setSoTimeout(15000);
    }

    LoginWire(String address, String user, String password) throws IOException {
        this(address);
        ask("SaslHandshake", 1, JSON.createObjectNode().put("mechanism", "PLAIN"));
        JsonNode said = ask("SaslAuthenticate", 2, JSON.createObjectNode().put("authBytes", ("\0" + user + "\0" + password).getBytes(StandardCharsets.UTF_8)));
        if (said.path("errorCode").asInt(-1) != 0) throw new IOException("log-in of " + user + " at " + address + ": " + said);
    }

    /** Sends a request and waits. {"connection": "closed"} or {"connection": "silent"} stand for an answer that didn't come. */
    JsonNode ask(String api, int version, JsonNode request) throws IOException {
        ApiKeys key = key(api);
        short v = (short) version;
        byte[] frame = frame(key, v, v, encode(read(api + "Request", request, v), v), 0);
        socket.setSoTimeout(key == ApiKeys.PRODUCE && request.path("acks").asInt() == 0 ? 500 : 5000);
        try {
            out.write(frame);
            return write(decode(readFrame(), key, v, v), v);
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
            return readFrame();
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

    /** Completes a request of which only the interesting fields are given: the others get the defaults of Kafka's classes. */
    static JsonNode complete(String api, int version, JsonNode some) {
        try {
            JsonNode full = write((Message) build(messageClass(api + "Request"), some, Wire::base64, n -> MemoryRecords.EMPTY), version);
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
}
