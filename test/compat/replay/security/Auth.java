// Auth record FILE: logs in to a real Kafka in every wrong way and writes what a client sees. Auth replay FILE: the same against any
// implementation; prints where it differs. Environment: BOOTSTRAP (host:port), DELAY (the node's connection.failed.authentication.delay.ms).
// The node is the one of ./node with the settings in TestLogins.
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.node.*;
import java.io.*;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.nio.file.*;
import java.util.*;
import java.util.concurrent.*;
import javax.security.auth.callback.*;
import javax.security.sasl.*;
import org.apache.kafka.common.message.*;
import org.apache.kafka.common.protocol.ApiKeys;
import org.apache.kafka.common.security.scram.ScramExtensionsCallback;
import org.apache.kafka.common.security.scram.internals.ScramSaslClientProvider;

final class Auth {
    static final String AT = Objects.requireNonNullElse(System.getenv("BOOTSTRAP"), "127.0.0.1:23500");
    static final int DELAY = Integer.parseInt(Objects.requireNonNullElse(System.getenv("DELAY"), "600"));
    static final List<ObjectNode> rows = new ArrayList<>();
    static final List<Future<ObjectNode>> running = new ArrayList<>();
    static final ExecutorService threads = Executors.newFixedThreadPool(12, r -> { var t = new Thread(r); t.setDaemon(true); return t; });

    public static void main(String[] args) throws Exception {
        ScramSaslClientProvider.initialize();
        // Loading classes would make the first answers look delayed.
        try (LoginWire wire = new LoginWire(AT)) { new Talk(wire).scram("SCRAM-SHA-256", "alice", "alice-secret", false); }
        Path file = Path.of(args[1]);
        if (args[0].equals("record")) {
            cases();
            await();
            Files.write(file, rows.stream().map(ObjectNode::toString).toList());
            System.out.println(rows.size() + " log-ins");
            System.exit(0);
        }
        Map<String, JsonNode> want = new LinkedHashMap<>();
        for (String line : Files.readAllLines(file)) { JsonNode r = Wire.JSON.readTree(line); want.put(r.get("case").asText(), r); }
        cases();
        await();
        Set<String> passed = new HashSet<>();
        for (ObjectNode got : rows) {
            String name = got.get("case").asText();
            if (got.toString().equals(String.valueOf(want.get(name)))) passed.add(name);
            else System.out.printf("DIFFERENT %s%n  want %s%n  got  %s%n", name, want.get(name), got);
        }
        System.out.printf("%d log-ins, %d different%n", want.size(), want.size() - passed.size());
        System.exit(passed.size() == want.size() ? 0 : 1);
    }

    static void await() throws Exception {
        for (var row : running) rows.add(row.get());
        running.clear();
    }

    static void cases() throws Exception {
        JsonNode groups = LoginWire.complete("ListGroups", 4, json("{}")), versions = LoginWire.complete("ApiVersions", 4, json("{clientSoftwareName:'acl',clientSoftwareVersion:'1'}"));

        talk("valid PLAIN", t -> t.plain("alice", "alice-secret"));
        talk("valid SCRAM-SHA-256", t -> t.scram("SCRAM-SHA-256", "alice", "alice-secret", false));
        talk("unknown mechanism", t -> t.handshake("NOPE", 1));
        talk("unknown mechanism, SaslHandshake v0", t -> t.handshake("NOPE", 0));
        talk("a known mechanism after an unknown one", t -> { t.handshake("NOPE", 1); t.plain("alice", "alice-secret"); });
        talk("PLAIN, wrong password", t -> t.plain("alice", "wrong"));
        talk("PLAIN, wrong password, SaslAuthenticate v0", t -> { t.handshake("PLAIN", 1); t.authenticate("alice with a wrong password", "\0alice\0wrong".getBytes(), 0); });
        talk("PLAIN, unknown user", t -> t.plain("nobody", "alice-secret"));
        talk("PLAIN, empty user", t -> t.plain("", "x"));
        talk("PLAIN, empty password", t -> t.plain("alice", ""));
        talk("PLAIN, no separators", t -> { t.handshake("PLAIN", 1); t.authenticate("\"alice\"", "alice".getBytes(), 2); });
        talk("PLAIN, authorization id of another user", t -> { t.handshake("PLAIN", 1); t.authenticate("bob NUL alice NUL alice-secret", "bob\0alice\0alice-secret".getBytes(), 2); });
        talk("PLAIN, SaslHandshake v0 and bare tokens", t -> { t.handshake("PLAIN", 0); t.bare("\0alice\0alice-secret"); t.ask("ListGroups", 4, groups); });
        talk("PLAIN, SaslHandshake v0 and bare tokens, wrong password", t -> { t.handshake("PLAIN", 0); t.bare("\0alice\0wrong"); });
        for (String m : List.of("SCRAM-SHA-256", "SCRAM-SHA-512")) {
            talk(m + ", wrong password", t -> t.scram(m, "alice", "wrong", false));
            talk(m + ", unknown user", t -> t.scram(m, "nobody", "alice-secret", false));
            talk(m + ", garbage", t -> { t.handshake(m, 1); t.authenticate("\"garbage\"", "garbage".getBytes(), 2); });
        }
        tokens();

        long now = System.currentTimeMillis() / 1000;
        String head = "{\"alg\":\"none\"}";
        oauth("valid", head, "{\"sub\":\"alice\",\"iat\":" + now + ",\"exp\":" + (now + 600) + "}");
        oauth("expired", head, "{\"sub\":\"alice\",\"iat\":" + (now - 600) + ",\"exp\":" + (now - 300) + "}");
        oauth("issued in the future", head, "{\"sub\":\"alice\",\"iat\":" + (now + 300) + ",\"exp\":" + (now + 600) + "}");
        oauth("not before a later time (nbf)", head, "{\"sub\":\"alice\",\"iat\":" + now + ",\"nbf\":" + (now + 300) + ",\"exp\":" + (now + 600) + "}");
        oauth("no subject", head, "{\"iat\":" + now + ",\"exp\":" + (now + 600) + "}");
        oauth("no expiry", head, "{\"sub\":\"alice\",\"iat\":" + now + "}");
        oauth("signed, which the unsecured validator doesn't take", "{\"alg\":\"RS256\"}", "{\"sub\":\"alice\",\"iat\":" + now + ",\"exp\":" + (now + 600) + "}");
        talk("OAUTHBEARER, not a JWT", t -> t.bearer("nonsense", ""));
        talk("OAUTHBEARER, no header at all", t -> { t.handshake("OAUTHBEARER", 1); t.authenticate("\"garbage\"", "garbage".getBytes(), 2); });

        talk("second SaslHandshake before SaslAuthenticate", t -> { t.handshake("PLAIN", 1); t.handshake("PLAIN", 1); });
        talk("SaslAuthenticate without SaslHandshake", t -> t.authenticate("alice with her password", "\0alice\0alice-secret".getBytes(), 2));
        talk("ListGroups before authentication", t -> t.ask("ListGroups", 4, groups));
        talk("ListGroups between SaslHandshake and SaslAuthenticate", t -> { t.handshake("PLAIN", 1); t.ask("ListGroups", 4, groups); });
        talk("ApiVersions before authentication", t -> { t.ask("ApiVersions", 4, versions); t.plain("alice", "alice-secret"); });
        talk("ApiVersions twice before authentication", t -> { t.ask("ApiVersions", 4, versions); t.ask("ApiVersions", 4, versions); });
        talk("ApiVersions between SaslHandshake and SaslAuthenticate", t -> { t.handshake("PLAIN", 1); t.ask("ApiVersions", 4, versions); });
        talk("ApiVersions with a bad client name", t -> t.ask("ApiVersions", 4, LoginWire.complete("ApiVersions", 4, json("{clientSoftwareName:'-',clientSoftwareVersion:'1'}"))));
        talk("ApiVersions of an unknown version, answered in version 0", t -> t.raw("ApiVersions v99", new byte[] {0, 18, 0, 99, 0, 0, 0, 1, 0, 0, 0}));
        talk("SaslHandshake of an unknown version", t -> t.raw("SaslHandshake v99", new byte[] {0, 17, 0, 99, 0, 0, 0, 1, 0, 0}));
        talk("bytes that are no request", t -> t.raw("GET / HTTP/1.1", "GET / HTTP/1.1".getBytes()));
        talk("a first frame of 600000 bytes", t -> t.raw("600000 bytes", new byte[600_000]));

        // Re-authentication. PLAIN has no session lifetime on this node; SCRAM-SHA-256 has 60 s, SCRAM-SHA-512 2 s.
        talk("SaslHandshake after PLAIN, no session lifetime", t -> { t.plain("alice", "alice-secret"); Thread.sleep(1200); t.handshake("PLAIN", 1); t.ask("ListGroups", 4, groups); });
        talk("SaslAuthenticate after PLAIN", t -> { t.plain("alice", "alice-secret"); t.authenticate("alice again", "\0alice\0alice-secret".getBytes(), 2); t.ask("ListGroups", 4, groups); });
        talk("re-authentication", t -> { t.scram("SCRAM-SHA-256", "alice", "alice-secret", false); Thread.sleep(1200); t.scram("SCRAM-SHA-256", "alice", "alice-secret", false); t.ask("ListGroups", 4, groups); });
        talk("re-authentication within a second", t -> { t.scram("SCRAM-SHA-256", "alice", "alice-secret", false); t.scram("SCRAM-SHA-256", "alice", "alice-secret", false); t.ask("ListGroups", 4, groups); });
        talk("re-authentication as another principal", t -> { t.scram("SCRAM-SHA-256", "alice", "alice-secret", false); Thread.sleep(1200); t.scram("SCRAM-SHA-256", "carol", "carol-secret", false); t.ask("ListGroups", 4, groups); });
        talk("re-authentication by another mechanism", t -> { t.scram("SCRAM-SHA-256", "alice", "alice-secret", false); Thread.sleep(1200); t.plain("alice", "alice-secret"); });
        talk("ListGroups during re-authentication", t -> { t.scram("SCRAM-SHA-256", "alice", "alice-secret", false); Thread.sleep(1200); t.handshake("SCRAM-SHA-256", 1); t.ask("ListGroups", 4, groups); });
        talk("re-authentication with a wrong password", t -> { t.scram("SCRAM-SHA-256", "alice", "alice-secret", false); Thread.sleep(1200); t.scram("SCRAM-SHA-256", "alice", "wrong", false); });
        talk("a request after the session has expired", t -> { t.scram("SCRAM-SHA-512", "alice", "alice-secret", false); t.ask("ListGroups", 4, groups); Thread.sleep(2500); t.ask("ListGroups", 4, groups); });
        talk("an idle session that has expired", t -> { t.scram("SCRAM-SHA-512", "alice", "alice-secret", false); Thread.sleep(2500); });
    }

    static void tokens() throws Exception {
        String[] token = token(600_000);
        talk("delegation token", t -> t.scram("SCRAM-SHA-256", token[0], token[1], true));
        talk("delegation token, wrong HMAC", t -> t.scram("SCRAM-SHA-256", token[0], "wrong", true));
        talk("delegation token without the extension tokenauth", t -> t.scram("SCRAM-SHA-256", token[0], token[1], false));
        talk("delegation token that doesn't exist", t -> t.scram("SCRAM-SHA-256", "nothing", token[1], true));
        talk("a user's password as a token", t -> t.scram("SCRAM-SHA-256", "alice", "alice-secret", true));
        await();
        String[] brief = token(3000);
        Thread.sleep(3500);
        talk("delegation token, expired but not yet removed", t -> { t.scram("SCRAM-SHA-256", brief[0], brief[1], true); t.ask("ListGroups", 4, LoginWire.complete("ListGroups", 4, json("{}"))); });
        try (LoginWire alice = new LoginWire(AT, "alice", "alice-secret")) {
            alice.ask("ExpireDelegationToken", 2, json("{hmac:'" + token[1] + "',expiryTimePeriodMs:-1}"));
            Thread.sleep(500);
        }
        talk("delegation token, expired and removed", t -> t.scram("SCRAM-SHA-256", token[0], token[1], true));
        String[] soon = token(3000);
        talk("a request after the delegation token has expired", t -> {
            t.scram("SCRAM-SHA-256", soon[0], soon[1], true);
            Thread.sleep(3500);
            t.ask("ListGroups", 4, LoginWire.complete("ListGroups", 4, json("{}")));
        });
    }

    /** {id, HMAC} of a new token of alice, known to the broker. */
    static String[] token(long lifetime) throws Exception {
        try (LoginWire alice = new LoginWire(AT, "alice", "alice-secret")) {
            JsonNode t = alice.ask("CreateDelegationToken", 3, LoginWire.complete("CreateDelegationToken", 3, json("{maxLifetimeMs:" + lifetime + "}")));
            for (int i = 0; i < 100 && !alice.ask("DescribeDelegationToken", 3, json("{owners:null}")).toString().contains(t.get("tokenId").asText()); i++) Thread.sleep(10);
            return new String[] {t.get("tokenId").asText(), t.get("hmac").asText()};
        }
    }

    static void oauth(String name, String head, String claims) throws Exception {
        Base64.Encoder b = Base64.getUrlEncoder().withoutPadding();
        talk("OAUTHBEARER, " + name, t -> t.bearer(b.encodeToString(head.getBytes()) + "." + b.encodeToString(claims.getBytes()) + ".", claims));
    }

    static JsonNode json(String s) throws IOException { return Wire.JSON.readTree(s); }

    // ---- one connection and what was said on it ---------------------------------------------------------------------------

    interface Steps { void on(Talk t) throws Exception; }

    static void talk(String name, Steps steps) {
        running.add(threads.submit(() -> converse(name, steps)));
    }

    static ObjectNode converse(String name, Steps steps) throws Exception {
        try (LoginWire wire = new LoginWire(AT)) {
            Talk t = new Talk(wire);
            steps.on(t);
            long ms = wire.closedAfter(Math.max(1000, 2 * DELAY));
            String closes = ms < 0 ? "no" : ms < DELAY / 2 ? "at once" : "after the delay";
            ObjectNode row = Wire.JSON.createObjectNode().put("case", name);
            row.set("steps", t.steps);
            return row.put("closes", closes);
        }
    }

    static final class Talk {
        final LoginWire wire;
        final ArrayNode steps = Wire.JSON.createArrayNode();
        long asked;

        Talk(LoginWire wire) { this.wire = wire; }

        void say(String what, JsonNode answer) {
            ObjectNode said = add(what);
            for (String f : List.of("connection", "errorCode", "errorMessage")) if (answer.has(f) && !answer.get(f).asText().isEmpty()) said.set(f, answer.get(f));
            if (answer.path("errorCode").asInt() == 33) answer.get("mechanisms").valueStream().map(JsonNode::asText).sorted().forEach(said.putArray("mechanisms")::add);
            if (answer.path("errorCode").asInt() == 0 && answer.path("sessionLifetimeMs").asLong() > 0) said.put("session", true);
            if (answer.path("errorCode").asInt() == 0 && answer.path("authBytes").asText().length() > 0) said.put("challenge", true);
        }

        /** A step, marked if the answer (or the close) was held back for the delay of failed authentications. */
        ObjectNode add(String what) {
            ObjectNode said = steps.addObject().put("send", what);
            if (System.nanoTime() - asked > DELAY * 800_000L) said.put("delayed", true);
            return said;
        }

        JsonNode ask(String api, int version, JsonNode request) throws IOException {
            asked = System.nanoTime();
            JsonNode a = wire.ask(api, version, request);
            say(api + " v" + version, a);
            return a;
        }

        void handshake(String mechanism, int version) throws IOException {
            asked = System.nanoTime();
            say("SaslHandshake v" + version + " " + mechanism, wire.ask("SaslHandshake", version, Wire.JSON.createObjectNode().put("mechanism", mechanism)));
        }

        JsonNode authenticate(String what, byte[] bytes, int version) throws IOException {
            asked = System.nanoTime();
            JsonNode a = wire.ask("SaslAuthenticate", version, Wire.JSON.createObjectNode().put("authBytes", bytes));
            say("SaslAuthenticate v" + version + " " + what, a);
            return a;
        }

        void plain(String user, String password) throws IOException {
            handshake("PLAIN", 1);
            authenticate(user + " with " + password, ("\0" + user + "\0" + password).getBytes(StandardCharsets.UTF_8), 2);
        }

        void bearer(String token, String claims) throws IOException {
            handshake("OAUTHBEARER", 1);
            JsonNode a = authenticate("a token", ("n,,\u0001auth=Bearer " + token + "\u0001\u0001").getBytes(StandardCharsets.UTF_8), 2);
            String challenge = new String(a.path("authBytes").binaryValue() == null ? new byte[0] : a.path("authBytes").binaryValue(), StandardCharsets.UTF_8);
            if (challenge.isEmpty()) return;
            ((ObjectNode) steps.get(steps.size() - 1)).put("challenge", challenge);
            authenticate("\\u0001, the client's answer to an error", new byte[] {1}, 2);
        }

        void scram(String mechanism, String user, String password, boolean token) throws Exception {
            CallbackHandler answers = callbacks -> {
                for (Callback c : callbacks) {
                    if (c instanceof NameCallback n) n.setName(user);
                    if (c instanceof PasswordCallback p) p.setPassword(password.toCharArray());
                    if (c instanceof ScramExtensionsCallback e && token) e.extensions(Map.of("tokenauth", "true"));
                }
            };
            SaslClient client = Sasl.createSaslClient(new String[] {mechanism}, null, "kafka", "localhost", Map.of(), answers);
            handshake(mechanism, 1);
            byte[] next = client.evaluateChallenge(new byte[0]);
            for (String what : List.of("client-first", "client-final")) {
                JsonNode a = authenticate(what, next, 2);
                if (a.path("errorCode").asInt(-1) != 0) return;
                next = client.evaluateChallenge(a.get("authBytes").binaryValue());
            }
        }

        /** A SASL token in a frame of its own, as after SaslHandshake v0. */
        void bare(String token) throws IOException {
            asked = System.nanoTime();
            byte[] a = wire.raw(token.getBytes(StandardCharsets.UTF_8));
            add("bare token").put("connection", a == null ? "closed" : a.length + " bytes");
        }

        void raw(String what, byte[] frame) throws IOException {
            asked = System.nanoTime();
            byte[] a = wire.raw(frame);
            ObjectNode said = add(what);
            if (a == null) said.put("connection", "closed"); else said.put("errorCode", ByteBuffer.wrap(a).getShort(4));
        }
    }
}
