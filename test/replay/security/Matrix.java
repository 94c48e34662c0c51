// Matrix record CASES FILE: asks a real Kafka what cases.txt says, under the ACLs that change the answer, and writes the rows.
// Matrix replay FILE: sends the rows of FILE to any implementation and prints where it answers otherwise.
// Environment: BOOTSTRAP and CONTROLLER (host:port; rows for the controller's listener are skipped without it), ADMIN, ALICE, BOB
// (user:password), OPEN=true for a node with allow.everyone.if.no.acl.found=true (only the rows marked "open" then).
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.node.*;
import java.io.*;
import java.nio.charset.StandardCharsets;
import java.nio.file.*;
import java.util.*;
import java.util.regex.*;
import java.util.zip.*;
import org.apache.kafka.common.acl.*;
import org.apache.kafka.common.compress.Compression;
import org.apache.kafka.common.record.internal.*;
import org.apache.kafka.common.record.TimestampType;
import org.apache.kafka.common.resource.*;

final class Matrix {
    static final boolean OPEN = Boolean.parseBoolean(System.getenv("OPEN"));
    /** NO_SHARES=true: the node has neither share groups nor streams groups. */
    static final boolean NO_SHARES = Boolean.parseBoolean(System.getenv("NO_SHARES"));

    static boolean absent(JsonNode step) {
        return NO_SHARES && (step.get("api").asText().matches(".*(Share|Streams).*") || step.at("/request/keyType").asInt() == 2);
    }

    /** Removes the share group and its internal topic from the lists in a recorded answer. */
    static void removeShares(JsonNode answer) {
        for (JsonNode list : answer) if (list.isArray())
            for (var i = list.iterator(); i.hasNext(); ) if (i.next().toString().matches(".*\"(crew|__share_group_state)\".*")) i.remove();
    }

    public static void main(String[] args) throws Exception {
        if (args[0].equals("record")) new Recorder(args[1], args[2]).run();
        else System.exit(replay(args[1]) == 0 ? 0 : 1);
    }

    static String env(String name, String otherwise) { return Objects.requireNonNullElse(System.getenv(name), otherwise); }

    // ---- replaying ------------------------------------------------------------------------------------------------------

    static int replay(String file) throws Exception {
        int rows = 0, skipped = 0, different = 0, texts = 0;
        Server server = null;
        try (var in = new BufferedReader(new InputStreamReader(new GZIPInputStream(new FileInputStream(file)), StandardCharsets.UTF_8))) {
            for (String line; (line = in.readLine()) != null; ) {
                ObjectNode row = (ObjectNode) Wire.JSON.readTree(line);
                if (server == null) { server = new Server(row); continue; }
                if (row.path("open").asBoolean() != OPEN) continue;
                if (row.path("listener").asText().equals("controller") && server.controller == null) { skipped++; continue; }
                if (absent(row)) { skipped++; continue; }
                if (NO_SHARES) removeShares(row.get("answer"));
                rows++;
                JsonNode want = row.get("answer"), got = Wire.JSON.readTree(server.ask(row).toString());
                if (got.equals(want) || faultOfKafka(row)) continue;
                boolean text = withoutTexts(got).equals(withoutTexts(want));
                if (text) texts++; else different++;
                System.out.printf("%s row %d %s v%d as %s with %s%n  want %s%n  got  %s%n", text ? "text" : "DIFFERENT", row.get("row").asInt(), row.get("api").asText(),
                    row.get("version").asInt(), row.get("principal").asText(), row.get("acls"), want, got);
            }
        }
        System.out.printf("%d rows, %d different, %d only in error texts, %d skipped%n", rows, different, texts, skipped);
        return different;
    }

    /** Whether Kafka's own answer is a fault that nobody should copy: then any answer will do. */
    static boolean faultOfKafka(JsonNode row) {
        JsonNode answer = row.get("answer");
        return switch (row.get("api").asText()) {
            case "DescribeUserScramCredentials" -> answer.path("connection").asText().equals("silent") || answer.path("errorCode").asInt() == -1;
            case "ShareFetch" -> answer.path("errorCode").asInt() == -1;
            default -> false;
        };
    }

    static JsonNode withoutTexts(JsonNode n) {
        n = n.deepCopy();
        for (JsonNode o : n.findParents("errorMessage")) ((ObjectNode) o).remove("errorMessage");
        return n;
    }

    // ---- recording ------------------------------------------------------------------------------------------------------

    /** One request of cases.txt. */
    static final class Case {
        String api; int version; JsonNode request;
        List<String[]> needs = new ArrayList<>(), tries = new ArrayList<>(); // {operation, type, name}, {type, name}
        List<String> before = List.of(), after = List.of();
        ObjectNode take;
        String as, on = "broker";
        boolean brief;
    }

    static final class Recorder {
        final List<Case> cases = new ArrayList<>();
        final ObjectNode setup = Wire.JSON.createObjectNode();
        final Server server;
        final String file;
        final List<ObjectNode> rows = new ArrayList<>();
        final Set<String> opened = new HashSet<>();

        Recorder(String cases, String file) throws Exception {
            this.file = file;
            parse(Files.readAllLines(Path.of(cases)));
            server = new Server(setup);
        }

        void run() throws Exception {
            for (Case c : cases) {
                int before = rows.size();
                long start = System.nanoTime();
                try { if (OPEN) open(c); else explore(c); } catch (RuntimeException e) { throw new RuntimeException(c.api + " v" + c.version, e); }
                System.out.printf("%-45s %3d rows %6d ms%n", c.api + " v" + c.version + (c.on.equals("controller") ? " controller" : ""), rows.size() - before, (System.nanoTime() - start) / 1_000_000);
            }
            List<String> lines = new ArrayList<>();
            if (OPEN) lines(file).stream().filter(l -> !l.contains("\"open\":true")).forEach(lines::add); else lines.add(setup.toString());
            for (ObjectNode row : rows) lines.add(((ObjectNode) Wire.JSON.createObjectNode().put("row", lines.size()).setAll(row)).toString());
            try (var out = new OutputStreamWriter(new GZIPOutputStream(new FileOutputStream(file)), StandardCharsets.UTF_8)) { for (String l : lines) out.write(l + "\n"); }
            System.out.println(lines.size() - 1 + " rows in all");
        }

        static List<String> lines(String file) throws IOException {
            try (var in = new BufferedReader(new InputStreamReader(new GZIPInputStream(new FileInputStream(file)), StandardCharsets.UTF_8))) { return in.lines().toList(); }
        }

        /** Every operation on every resource of the case while the other resources have what they need; then variants of what suffices. */
        void explore(Case c) throws Exception {
            String me = c.as == null ? "alice" : c.as;
            row(c, "admin", List.of(), "super user");
            JsonNode nothing = row(c, me, List.of(), "nothing");
            List<String> full = new ArrayList<>();
            for (String[] n : c.needs) full.add(allow(n));
            JsonNode all = c.needs.isEmpty() ? nothing : row(c, me, full, "enough");
            Set<List<String>> resources = new LinkedHashSet<>();
            for (String[] n : c.needs) resources.add(List.of(n[1], n[2]));
            for (String[] t : c.tries) resources.add(List.of(t[0], t[1]));
            for (List<String> r : resources) {
                List<String> others = new ArrayList<>();
                boolean needed = false;
                for (String[] n : c.needs) if (n[1].equals(r.get(0)) && n[2].equals(r.get(1))) needed = true; else others.add(allow(n));
                if (!needed) others.clear();
                JsonNode without = others.isEmpty() ? nothing : row(c, me, others, "all but " + r.get(0));
                if (c.brief) continue;
                List<String> useless = new ArrayList<>(others);
                for (AclOperation op : OPERATIONS) {
                    List<String> acls = new ArrayList<>(others);
                    acls.add(acl("ALLOW", op.name(), r.get(0), "LITERAL", r.get(1), "*"));
                    if (new HashSet<>(acls).equals(new HashSet<>(full))) continue;
                    JsonNode answer = ask(c, me, acls);
                    if (answer.equals(without)) useless.add(acls.get(acls.size() - 1));
                    else add(c, me, acls, "one operation on " + r.get(0), answer);
                }
                if (useless.size() == others.size()) continue;
                JsonNode together = ask(c, me, useless);
                add(c, me, useless, (together.equals(without) ? "useless on " : "useless alone, not together, on ") + r.get(0), together);
            }
            if (c.needs.isEmpty()) return;
            for (String[] n : c.needs) {
                if (c.brief || n[2].contains("$")) continue;
                List<String> others = new ArrayList<>(full);
                others.remove(allow(n));
                boolean first = n == c.needs.get(0);
                String prefix = n[2].substring(0, n[2].length() - 2);
                boolean cluster = n[1].equals("CLUSTER"); // Kafka takes no other name for it than kafka-cluster
                if (!cluster && first) variant(c, me, others, "prefixed", acl("ALLOW", n[0], n[1], "PREFIXED", prefix, "*"));
                if (!cluster) variant(c, me, others, "wildcard", acl("ALLOW", n[0], n[1], "LITERAL", "*", "*"));
                variant(c, me, others, "denied", allow(n), acl("DENY", n[0], n[1], "LITERAL", n[2], "*"));
                if (!first) continue; // the rest is the authorizer's own business: for one need only, and partly for some APIs only
                variant(c, me, others, "ALL", acl("ALLOW", "ALL", n[1], "LITERAL", n[2], "*"));
                if (!cluster) variant(c, me, others, "denied by prefix", allow(n), acl("DENY", "ALL", n[1], "PREFIXED", prefix, "*"));
                variant(c, me, others, "other host", acl("ALLOW", n[0], n[1], "LITERAL", n[2], "10.9.8.7"));
                if (!VARIED.contains(c.api)) continue;
                variant(c, me, others, "denied for another host", allow(n), acl("DENY", n[0], n[1], "LITERAL", n[2], "10.9.8.7"));
                variant(c, me, others, "DESCRIBE denied", allow(n), acl("DENY", "DESCRIBE", n[1], "LITERAL", n[2], "*"));
            }
        }

        void variant(Case c, String me, List<String> others, String why, String... more) throws Exception {
            List<String> acls = new ArrayList<>(others);
            acls.addAll(List.of(more));
            row(c, me, acls, why);
        }

        /** allow.everyone.if.no.acl.found: nothing at all; an ACL of somebody else on the resource; the same on a prefix and on everything. */
        void open(Case c) throws Exception {
            if (c.brief || c.needs.isEmpty() || !opened.add(c.api)) return;
            String[] n = c.needs.get(0);
            if (n[2].contains("$")) return;
            row(c, "alice", List.of(allow(n).replace("User:alice", "User:bob")), "an ACL of another user");
            if (!OPEN_MORE.contains(c.api)) return;
            row(c, "alice", List.of(), "no ACL");
            row(c, "alice", List.of(acl("ALLOW", "ALTER_CONFIGS", n[1], "LITERAL", n[2], "*").replace("User:alice", "User:bob")), "an ACL of another user for another operation");
            row(c, "alice", List.of(acl("ALLOW", n[0], n[1], "LITERAL", "*", "*").replace("User:alice", "User:bob")), "an ACL of another user on everything");
            row(c, "alice", List.of(acl("ALLOW", n[0], n[1], "PREFIXED", n[2].substring(0, 2), "*").replace("User:alice", "User:bob")), "an ACL of another user on a prefix");
            row(c, "alice", List.of(acl("DENY", n[0], n[1], "LITERAL", n[2], "*").replace("User:alice", "User:bob")), "a DENY of another user");
            row(c, "alice", List.of(acl("DENY", n[0], n[1], "LITERAL", n[2], "10.9.8.7")), "a DENY for another host");
        }

        JsonNode row(Case c, String principal, List<String> acls, String why) throws Exception {
            JsonNode answer = ask(c, principal, acls);
            add(c, principal, acls, why, answer);
            return answer;
        }

        ObjectNode question(Case c, String principal, List<String> acls) {
            ObjectNode row = Wire.JSON.createObjectNode().put("api", c.api).put("version", c.version).put("listener", c.on).put("principal", principal);
            if (OPEN) row.put("open", true);
            new TreeSet<>(acls).forEach(row.putArray("acls")::add);
            if (!c.before.isEmpty()) c.before.forEach(row.putArray("before")::add);
            if (!c.after.isEmpty()) c.after.forEach(row.putArray("after")::add);
            if (c.take != null) row.set("take", c.take);
            row.set("request", c.request);
            return row;
        }

        JsonNode ask(Case c, String principal, List<String> acls) throws Exception { return server.ask(question(c, principal, acls)); }

        void add(Case c, String principal, List<String> acls, String why, JsonNode answer) {
            ObjectNode row = question(c, principal, acls);
            row.put("why", why).set("answer", answer);
            for (ObjectNode r : rows) if (r.get("acls").equals(row.get("acls")) && r.get("principal").equals(row.get("principal")) && r.get("api").equals(row.get("api"))
                && r.get("version").equals(row.get("version")) && r.get("request") == row.get("request") && r.get("listener").equals(row.get("listener"))) return;
            rows.add(row);
        }

        void parse(List<String> lines) {
            ArrayNode start = setup.putArray("start");
            ObjectNode steps = setup.putObject("steps");
            Case c = null;
            ObjectNode step = null;
            for (String line : lines) {
                if (line.isBlank() || line.startsWith("#")) continue;
                String[] w = line.trim().split("\\s+", 2);
                if (line.startsWith("start ") || line.startsWith("step ")) {
                    String[] s = line.split("\\s+", 5);
                    step = Wire.JSON.createObjectNode().put("api", s[2]).put("version", Integer.parseInt(s[3]));
                    step.set("request", complete(s[2], Integer.parseInt(s[3]), s[4]));
                    c = new Case();
                    if (s[0].equals("start")) start.add(step); else steps.set(s[1], step);
                } else if (!line.startsWith(" ")) {
                    String[] s = line.split("\\s+", 3);
                    step = null;
                    c = new Case();
                    c.api = s[0];
                    c.version = Integer.parseInt(s[1]);
                    c.request = complete(s[0], c.version, s[2]);
                    cases.add(c);
                } else switch (w[0]) {
                    case "needs" -> { for (String n : w[1].split(",\\s*")) c.needs.add(n.split(" ", 3)); }
                    case "try" -> { for (String n : w[1].split(",\\s*")) c.tries.add(n.split(" ", 2)); }
                    case "before" -> c.before = List.of(w[1].split(" "));
                    case "after" -> c.after = List.of(w[1].split(" "));
                    case "on" -> c.on = w[1];
                    case "as" -> { c.as = w[1]; if (step != null) step.put("as", w[1]); }
                    case "brief" -> c.brief = true;
                    case "take" -> {
                        c.take = Wire.JSON.createObjectNode();
                        for (String t : w[1].split(" ")) c.take.put(t.split("=")[0], t.split("=")[1]);
                        if (step != null) step.set("take", c.take);
                    }
                    default -> throw new IllegalArgumentException(line);
                }
            }
        }

        /** The defaults of Kafka's classes for what the case leaves out. UUIDs that are placeholders have to wait until they are known. */
        static JsonNode complete(String api, int version, String some) {
            for (var b : BATCHES.entrySet()) some = some.replace("${" + b.getKey() + "}", b.getValue());
            Map<String, String> ids = new LinkedHashMap<>();
            Matcher m = Pattern.compile("'(\\$\\{id:[^}]*})'").matcher(some);
            for (int i = 0; m.find(); i++) ids.putIfAbsent(m.group(1), "AAAAAAAAAAAAAAAAAAAB" + (char) ('A' + i) + "A");
            for (var e : ids.entrySet()) some = some.replace("'" + e.getKey() + "'", "'" + e.getValue() + "'");
            some = some.replace("'${hmac}'", "'aG1hYw=='").replace("'${num:pid}'", "987654321").replace("'${num:epoch}'", "31999");
            try {
                String full = Wire.complete(api, version, Wire.JSON.readTree(some)).toString();
                for (var e : ids.entrySet()) full = full.replace(e.getValue(), e.getKey());
                return Wire.JSON.readTree(full.replace("aG1hYw==", "${hmac}").replace("987654321", "\"${num:pid}\"").replace("31999", "\"${num:epoch}\""));
            } catch (IOException e) { throw new IllegalArgumentException(some, e); }
        }
    }

    static final List<AclOperation> OPERATIONS = Arrays.stream(AclOperation.values()).filter(o -> o.code() > AclOperation.ALL.code()).toList();
    static final Set<String> VARIED = Set.of("Produce", "Fetch", "Metadata", "FindCoordinator", "JoinGroup", "CreateTopics", "InitProducerId", "DescribeConfigs", "DescribeAcls", "ListGroups");
    static final Set<String> OPEN_MORE = Set.of("Metadata", "Fetch", "FindCoordinator", "JoinGroup");

    static String allow(String[] need) { return acl("ALLOW", need[0], need[1], "LITERAL", need[2], "*"); }

    static String acl(String permission, String operation, String type, String pattern, String name, String host) {
        return String.join(" ", permission, operation, type, pattern, name, "User:alice", host);
    }

    /** Record batches as base64: plain, of an idempotent producer, of a transaction that nobody began. */
    static final Map<String, String> BATCHES = Map.of("batch", batch(-1, false), "idempotentBatch", batch(12345, false), "txnBatch", batch(12345, true));

    static String batch(long producer, boolean transactional) {
        var buffer = java.nio.ByteBuffer.allocate(200);
        try (var b = new MemoryRecordsBuilder(buffer, RecordBatch.MAGIC_VALUE_V2, Compression.NONE, TimestampType.CREATE_TIME, 0, 0, producer, (short) (producer < 0 ? -1 : 0),
                producer < 0 ? -1 : 0, transactional, false, -1, 200)) {
            b.append(1_700_000_000_000L, null, "v".getBytes());
            var records = b.build().buffer();
            byte[] bytes = new byte[records.remaining()];
            records.duplicate().get(bytes);
            return Base64.getEncoder().encodeToString(bytes);
        }
    }

    // ---- the server under question --------------------------------------------------------------------------------------

    static final class Server {
        final String broker = env("BOOTSTRAP", "127.0.0.1:23500"), controller = System.getenv("CONTROLLER");
        final Map<String, Wire> connections = new HashMap<>();
        final Map<String, String> known = new TreeMap<>(); // placeholder -> value
        final JsonNode steps;
        Set<String> acls = Set.of();
        Set<String> topics;

        /** Waits until the server is ready, then makes what the setup says. */
        Server(JsonNode setup) throws Exception {
            steps = setup.get("steps");
            topics = topics();
            for (String t : topics) if (!t.startsWith("__")) throw new IllegalStateException("start with an empty cluster: there is a topic " + t);
            for (JsonNode s : setup.get("start")) {
                if (absent(s)) continue;
                if (s.get("api").asText().equals("CreateTopics")) for (JsonNode t : s.at("/request/topics")) topics.add(t.get("name").asText());
                for (int i = 0; ; i++) { // coordinators take a moment to load
                    JsonNode a = step(s);
                    if (a.findValues("errorCode").stream().allMatch(e -> e.asInt() == 0)) break;
                    if (i == 100) throw new IllegalStateException(s + " -> " + a);
                    Thread.sleep(100);
                }
                if (s == setup.get("start").get(0)) coordinators();
            }
            known.put("cluster", admin("DescribeCluster", 0, "{}").get("clusterId").asText());
            acls = null;
        }

        /** Finding a coordinator is what makes the internal topics. */
        void coordinators() throws Exception {
            for (String key : List.of("0,coordinatorKeys:['billing']", "1,coordinatorKeys:['pay']", "2,coordinatorKeys:['crew:AAAAAAAAAAAAAAAAAAAAdw:0']"))
                while (!(NO_SHARES && key.startsWith("2")) && admin("FindCoordinator", 6, "{keyType:" + key + "}").at("/coordinators/0/errorCode").asInt() != 0) Thread.sleep(100);
        }

        JsonNode ask(ObjectNode row) throws Exception {
            for (JsonNode s : row.path("before")) step(steps.get(s.asText()));
            Set<String> want = new TreeSet<>();
            for (JsonNode a : row.get("acls")) want.add(fill(a.asText()));
            setAcls(want);
            JsonNode answer = send(row, row.get("principal").asText());
            if (row.get("api").asText().endsWith("Acls")) acls = null; // it may have changed them: look again
            ObjectNode said = (ObjectNode) view("", answer);
            if (MAKES.matcher(row.get("request").toString()).find()) made().forEach(said.putArray("created")::add);
            for (JsonNode s : row.path("after")) step(steps.get(s.asText()));
            settle();
            return said;
        }

        JsonNode step(JsonNode s) throws Exception {
            if (fill(s.get("request").toString()).contains("${hmac}")) return s; // the row got no token: nothing to undo
            JsonNode answer = send(s, s.path("as").asText("admin"));
            // A new delegation token takes a moment to be known (62), a transaction to end (51).
            for (int i = 0; (answer.path("errorCode").asInt() == 62 || answer.path("errorCode").asInt() == 51) && i < 200; i++) {
                Thread.sleep(10);
                answer = send(s, s.path("as").asText("admin"));
            }
            if (s.get("api").asText().equals("ExpireDelegationToken")) 
                for (int i = 0; !admin("DescribeDelegationToken", 3, "{owners:null}").get("tokens").isEmpty() && i < 200; i++) Thread.sleep(10);
            return answer;
        }

        JsonNode send(JsonNode s, String user) throws IOException {
            String to = s.path("listener").asText("broker").equals("controller") ? controller : broker;
            JsonNode request = Wire.JSON.readTree(fill(s.get("request").toString()));
            JsonNode answer = wire(to, user).ask(s.get("api").asText(), s.get("version").asInt(), request);
            if (answer.has("connection")) connections.remove(to + user).close();
            if (s.has("take")) for (var e : (Iterable<Map.Entry<String, JsonNode>>) s.get("take")::fields)
                if (answer.at(e.getValue().asText()).asText().isEmpty()) known.remove(e.getKey()); else known.put(e.getKey(), answer.at(e.getValue().asText()).asText());
            if (s.get("api").asText().equals("CreateTopics") && !request.path("validateOnly").asBoolean())
                for (JsonNode t : answer.path("topics")) if (t.get("errorCode").asInt() == 0 && t.has("topicId")) appears(t.get("name").asText(), t.get("topicId").asText());
            return answer;
        }

        JsonNode admin(String api, int version, String request) throws IOException { return admin(broker, api, version, request); }

        JsonNode admin(String to, String api, int version, String request) throws IOException {
            return wire(to, "admin").ask(api, version, Wire.complete(api, version, Wire.JSON.readTree(request)));
        }

        Wire wire(String to, String user) throws IOException {
            Wire w = connections.get(to + user);
            if (w == null) {
                String[] login = env(user.toUpperCase(Locale.ROOT), user + ":" + user + "-secret").split(":", 2);
                connections.put(to + user, w = new Wire(to, login[0], login[1]));
            }
            return w;
        }

        String fill(String s) {
            for (var e : known.entrySet()) s = s.replace(e.getKey().startsWith("num:") ? "\"${" + e.getKey() + "}\"" : "${" + e.getKey() + "}", e.getValue());
            return s;
        }

        // ---- putting things back ----

        Set<String> topics() throws IOException {
            Set<String> names = new TreeSet<>();
            for (JsonNode t : admin("Metadata", 12, "{topics:null}").get("topics")) {
                names.add(t.get("name").asText());
                if (t.get("errorCode").asInt() == 0) known.put("id:" + t.get("name").asText(), t.get("topicId").asText());
            }
            return names;
        }

        /** A topic that was just made takes a moment to be known, and to have a leader. */
        void appears(String name, String id) throws IOException {
            for (int i = 0; !id.equals(known.get("id:" + name)) && i < 5000; i++) topics();
        }

        /** Topics that a request made by the way. They come after the answer, or never. */
        Set<String> made() throws Exception {
            for (int i = 0; ; i++) {
                Set<String> extra = topics();
                extra.removeAll(topics);
                extra.removeIf(t -> t.startsWith("__"));
                if (!extra.isEmpty() || i == 30) return extra;
                Thread.sleep(10);
            }
        }

        /** Removes topics that a row made and waits until they are gone. */
        void settle() throws Exception {
            while (true) {
                Set<String> extra = topics();
                extra.removeAll(topics);
                extra.removeIf(t -> t.startsWith("__"));
                if (extra.isEmpty()) return;
                for (String t : extra) admin("DeleteTopics", 5, "{timeoutMs:9000,topicNames:['" + t + "']}");
                Thread.sleep(5);
            }
        }

        /** Leaves exactly these ACLs, and waits until both listeners judge by them. */
        void setAcls(Set<String> want) throws Exception {
            if (want.equals(acls)) return;
            Set<String> have = acls(broker);
            ObjectNode create = Wire.JSON.createObjectNode(), delete = Wire.JSON.createObjectNode();
            ArrayNode creations = create.putArray("creations"), filters = delete.putArray("filters");
            for (String a : want) if (!have.contains(a)) {
                String[] w = a.split(" ");
                creations.addObject().put("resourceType", ResourceType.valueOf(w[2]).code()).put("resourceName", w[4]).put("resourcePatternType", PatternType.valueOf(w[3]).code())
                    .put("principal", w[5]).put("host", w[6]).put("operation", AclOperation.valueOf(w[1]).code()).put("permissionType", AclPermissionType.valueOf(w[0]).code());
            }
            for (String a : have) if (!want.contains(a)) {
                String[] w = a.split(" ");
                filters.addObject().put("resourceTypeFilter", ResourceType.valueOf(w[2]).code()).put("resourceNameFilter", w[4]).put("patternTypeFilter", PatternType.valueOf(w[3]).code())
                    .put("principalFilter", w[5]).put("hostFilter", w[6]).put("operation", AclOperation.valueOf(w[1]).code()).put("permissionType", AclPermissionType.valueOf(w[0]).code());
            }
            if (!filters.isEmpty()) wire(broker, "admin").ask("DeleteAcls", 3, delete);
            if (!creations.isEmpty()) {
                JsonNode said = wire(broker, "admin").ask("CreateAcls", 3, create);
                if (said.findValues("errorCode").stream().anyMatch(e -> e.asInt() != 0)) throw new IllegalStateException("CreateAcls " + want + " -> " + said);
            }
            for (String at : controller == null ? List.of(broker) : List.of(broker, controller))
                for (int i = 0; !acls(at).equals(want); i++) { if (i == 2000) throw new IllegalStateException(at + " doesn't take the ACLs: " + acls(at)); Thread.sleep(2); }
            acls = want;
        }

        Set<String> acls(String at) throws IOException {
            Set<String> found = new TreeSet<>();
            for (JsonNode r : admin(at, "DescribeAcls", 3, "{resourceTypeFilter:1,resourceNameFilter:null,patternTypeFilter:1,principalFilter:null,hostFilter:null,operation:1,permissionType:1}").get("resources")) for (JsonNode a : r.get("acls"))
                found.add(String.join(" ", AclPermissionType.fromCode((byte) a.get("permissionType").asInt()).name(), AclOperation.fromCode((byte) a.get("operation").asInt()).name(),
                    ResourceType.fromCode((byte) r.get("resourceType").asInt()).name(), PatternType.fromCode((byte) r.get("patternType").asInt()).name(), r.get("resourceName").asText(),
                    a.get("principal").asText(), a.get("host").asText()));
            return found;
        }

        // ---- what of an answer matters ----

        /** Error codes and texts, authorized operations, and the names by which one sees what was left out. Lists are sorted. */
        JsonNode view(String field, JsonNode n) {
            if (n.isObject()) {
                ObjectNode o = Wire.JSON.createObjectNode();
                n.fields().forEachRemaining(e -> { JsonNode v = DULL.matcher(e.getKey()).matches() ? null : view(e.getKey(), e.getValue()); if (v != null) o.set(e.getKey(), v); });
                return o;
            }
            if (n.isArray()) {
                if (field.equals("configs") && n.size() > 3) return Wire.JSON.createArrayNode().add("…");
                List<JsonNode> list = new ArrayList<>();
                for (JsonNode e : n) { JsonNode v = view(e.isValueNode() ? field : "", e); if (v != null) list.add(v); }
                list.sort(Comparator.comparing(JsonNode::toString));
                return n.size() > 0 && list.isEmpty() ? null : Wire.JSON.createArrayNode().addAll(list);
            }
            if (!KEEP.matcher(field).matches()) return null;
            if (!n.isTextual()) return n;
            String s = n.asText();
            s = s.replaceAll("Request\\(processor=.*\\)", "Request(…)"); // Kafka prints its own object there
            for (var e : known.entrySet()) if (e.getValue().length() > 15) s = s.replace(e.getValue(), "${" + e.getKey() + "}");
            if (UNKNOWN_ID.matcher(field + "=" + s).matches()) s = "${new}";
            return new TextNode(s);
        }

        static final Pattern MAKES = Pattern.compile("\"allowAutoTopicCreation\":true|\"stateChangelogTopics\":\\[\\{");
        static final Pattern UNKNOWN_ID = Pattern.compile("(topicId|tokenId)=(?!AAAAAAAAAAAAAAAAAAAA)[\\w-]{22}");
        static final Pattern KEEP = Pattern.compile(".*[eE]rror(Code|Message)|.*[aA]uthorizedOperations|entityType|entityName|connection|name|topic|topicName|topicId|groupId|group|key|transactionalId|user|feature"
            + "|partition|partitionIndex|index|partitions|resourceType|resourceName|mechanism|statusCode|statusDetail|tokenId|principalName|isInternal|internal");
        static final Pattern DULL = Pattern.compile("nodeEndpoints|brokers|nodes|apiKeys|supportedFeatures|finalizedFeatures|synonyms|abortedTransactions|listeners|endpoints|currentVoters"
            + "|observers|assignment|targetAssignment|activeTasks|standbyTasks|warmupTasks|clientTags|task.*Offsets|acquiredRecords|currentLeader|topology|activeProducers|recordErrors"
            + "|offlineReplicas|eligibleLeaderReplicas|lastKnownElr|replicas|addingReplicas|removingReplicas|stateBatches|unknownStateFilters");
    }
}
