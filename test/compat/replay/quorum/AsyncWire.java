// AsyncWire is a Wire that completes a future for each response, on its own thread.
import com.fasterxml.jackson.databind.JsonNode;
import java.io.*;
import java.nio.ByteBuffer;
import java.util.*;
import java.util.concurrent.*;
import org.apache.kafka.common.protocol.*;
import org.apache.kafka.common.record.internal.*;

final class AsyncWire extends Wire {
    /**
     * A response. data is null if the connection was closed instead. at is System.nanoTime() of its
     * arrival.
     */
    record Answer(ApiMessage data, long at) { }

    private record Waiting(ApiKeys key, short version, CompletableFuture<Answer> future) { }

    private final Map<Integer, Waiting> waiting = new ConcurrentHashMap<>();
    private volatile boolean closed;

    AsyncWire(String address) throws IOException {
        super(address, "replay");
        Thread reader = new Thread(this::receive, "answers");
        reader.setDaemon(true);
        reader.start();
    }

    boolean closed() { return closed; }

    synchronized CompletableFuture<Answer> send(ApiMessage request, int version) {
        ApiKeys key = ApiKeys.forId(request.apiKey());
        short v = (short) version;
        CompletableFuture<Answer> future = new CompletableFuture<>();
        byte[] frame = frame(key, v, v, encode(request, v), 0);
        waiting.put(correlation, new Waiting(key, v, future));
        try {
            out.write(frame);
        } catch (IOException e) { end(); }
        if (closed) end();
        return future;
    }

    ApiMessage ask(ApiMessage request, int version) throws IOException {
        try {
            Answer a = send(request, version).get(30, TimeUnit.SECONDS);
            if (a.data == null) throw new EOFException("connection closed instead of an answer to " + request);
            return a.data;
        } catch (InterruptedException | ExecutionException | TimeoutException e) { throw new IOException("no answer to " + request, e); }
    }

    private void receive() {
        try (in) {
            while (true) {
                byte[] frame = readFrame();
                long at = System.nanoTime();
                Waiting w = waiting.remove(ByteBuffer.wrap(frame).getInt());
                if (w == null) continue;
                try {
                    w.future.complete(new Answer(decode(frame, w.key, w.version, w.version), at));
                } catch (RuntimeException e) { w.future.completeExceptionally(e); }
            }
        } catch (IOException e) { end(); }
    }

    private void end() {
        closed = true;
        for (Waiting w : waiting.values()) w.future.complete(new Answer(null, System.nanoTime()));
    }

    /** Builds a request or response from the given fields. Record batches are in Base64. */
    static ApiMessage build(String message, JsonNode fields) {
        try {
            return (ApiMessage) build(messageClass(message), fields, Wire::base64, n -> MemoryRecords.readableRecords(ByteBuffer.wrap(base64(n))));
        } catch (ReflectiveOperationException e) { throw new IllegalArgumentException(message + " " + fields, e); }
    }
}
