// Talk record FILE SCENARIO-FILE…: runs the conversations against a real Kafka and records them.
// Talk replay FILE: runs the same conversations against any server and prints the differences.
// Talk mark FILE: the same, but marks the conversations that differ as flaky, in FILE.
// Talk show SCENARIO-FILE…: prints each step and its response without writing anything.
// Environment: BOOTSTRAP (host:port), ONLY (a regular expression: which conversations), ALL=true
// (print every difference, not only the first of a conversation), RUN (a word that makes names
// unique on a server that was used before), RESTART (a command that restarts the server).
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.node.*;
import java.io.*;
import java.nio.charset.StandardCharsets;
import java.nio.file.*;
import java.util.*;
import java.util.regex.Pattern;
import java.util.zip.*;

final class Talk {
    static final String SERVER = env("BOOTSTRAP", "127.0.0.1:23600"), RUN = env("RUN", "c");
    static final Pattern ONLY = Pattern.compile(env("ONLY", ""));

    /** Differences in matching steps are ignored. A step is "SUBJECT NAME: CONNECTION: REQUEST". */
    static final Pattern IGNORE = Pattern.compile(env("IGNORE", "$^"));

    /** Whether the conversations are those of api/, which compare more of a response. */
    static final boolean API = Boolean.parseBoolean(System.getenv("API"));

    static String env(String name, String otherwise) { return Objects.requireNonNullElse(System.getenv(name), otherwise); }

    public static void main(String[] args) throws Exception {
        warmUp();
        switch (args[0]) {
            case "record" -> Recorder.record(args[1], Arrays.copyOfRange(args, 2, args.length));
            case "show" -> Recorder.record(null, Arrays.copyOfRange(args, 1, args.length));
            case "replay" -> System.exit(replay(args[1], false) == 0 ? 0 : 1);
            case "mark" -> replay(args[1], true);
            default -> throw new IllegalArgumentException(args[0]);
        }
    }

    /**
     * Finding a coordinator creates the internal topics. Their partitions take a moment to load.
     */
    static void warmUp() throws Exception {
        try (Session s = new Session(SERVER, RUN + "warm-")) {
            for (int type = 0; type < 2; type++) for (int i = 0; i < 8; i++) {
                ObjectNode find = Wire.JSON.createObjectNode().put("on", "a").put("api", "FindCoordinator").put("version", 4);
                find.putObject("request").put("keyType", type).putArray("coordinatorKeys").add("~" + i);
                if (s.step(find).has("connection")) break;
                ObjectNode ask = Wire.JSON.createObjectNode().put("on", "a");
                if (type == 0) ask.put("api", "Heartbeat").put("version", 4).putObject("request").put("groupId", "~" + i).put("memberId", "x");
                else ask.put("api", "InitProducerId").put("version", 4).putObject("request").put("transactionalId", "~" + i).put("transactionTimeoutMs", 60000);
                if (s.step(ask).has("connection")) break;
            }
        }
    }

    // ---- the file -------------------------------------------------------------------------------

    /** Writes one conversation per line and numbers them. */
    static void write(String file, List<ObjectNode> talks) throws IOException {
        int number = 0;
        try (var out = new OutputStreamWriter(new GZIPOutputStream(new FileOutputStream(file)), StandardCharsets.UTF_8)) {
            for (ObjectNode t : talks) {
                ObjectNode line = Wire.JSON.createObjectNode().put("talk", ++number);
                t.fields().forEachRemaining(e -> { if (!e.getKey().equals("talk")) line.set(e.getKey(), e.getValue()); });
                out.write(line + "\n");
            }
        }
    }

    static List<ObjectNode> read(String file) throws IOException {
        List<ObjectNode> talks = new ArrayList<>();
        try (var in = new BufferedReader(new InputStreamReader(new GZIPInputStream(new FileInputStream(file)), StandardCharsets.UTF_8))) {
            for (String line; (line = in.readLine()) != null; ) talks.add((ObjectNode) Wire.JSON.readTree(line));
        }
        return talks;
    }

    // ---- replaying ------------------------------------------------------------------------------

    enum Kind { SAME, TEXT, PLACEMENT, DIFFERENT }

    static int replay(String file, boolean mark) throws Exception {
        List<ObjectNode> talks = read(file);
        int had = 0, answers = 0, flaky = 0, left = 0, different = 0, ignored = 0;
        int[] kinds = new int[Kind.values().length];
        Map<String, int[]> subjects = new TreeMap<>();
        Map<String, Integer> apis = new TreeMap<>();
        for (ObjectNode talk : talks) {
            String name = talk.get("subject").asText() + " " + talk.get("name").asText();
            if (!ONLY.matcher(name).find()) continue;
            if (!Session.canHave(talk.get("steps"))) { left++; continue; }
            if (talk.path("flaky").asBoolean() && !mark) { flaky++; continue; }
            had++;
            int bad = 0;
            List<String> story = new ArrayList<>();
            Map<String, String> asked = new HashMap<>();
            Set<Kind> printed = EnumSet.noneOf(Kind.class);
            if (talk.findValue("transactionVersion") == null) wantLatest();
            try (Session session = new Session(SERVER, RUN + talk.get("talk").asInt() + "-")) {
                for (JsonNode step : talk.get("steps")) {
                    JsonNode got, want = step.get("answer");
                    if (step.has("api")) asked.put(step.get("on").asText(), step.get("api").asText());
                    try { got = session.step(step); } catch (IOException | RuntimeException e) { got = Wire.JSON.createObjectNode().put("failed", e.toString()); }
                    if (want == null && got == null) { story.add(brief(step)); continue; }
                    answers++;
                    got = got == null ? null : Wire.JSON.readTree(got.toString());
                    Kind kind = compare(want, got);
                    for (int i = 0; kind == Kind.DIFFERENT && i < 10 && Session.READS.matcher(step.path("api").asText()).matches(); i++) {
                        Thread.sleep(20);
                        try { got = Wire.JSON.readTree(session.step(step).toString()); } catch (IOException | RuntimeException e) { break; }
                        if (got.has("connection")) break;
                        kind = compare(want, got);
                    }
                    if (kind == Kind.DIFFERENT && IGNORE.matcher(name + ": " + brief(step)).find()) { ignored++; kind = Kind.SAME; }
                    kinds[kind.ordinal()]++;
                    if (kind == Kind.DIFFERENT && bad == 0) apis.merge(asked.getOrDefault(step.path("on").asText(), "topics"), 1, Integer::sum);
                    if (kind == Kind.DIFFERENT) bad++;
                    if (kind != Kind.SAME && (printed.add(kind) || ALL)) {
                        System.out.printf("%s in talk %d, %s, step %d%n", kind, talk.get("talk").asInt(), name, story.size() + 1);
                        if (API && want != null && got != null) {
                            System.out.println("  sent  " + brief(step));
                            Difference.print(want, got);
                            story.add(brief(step));
                            continue;
                        }
                        if (kind == Kind.DIFFERENT && bad == 1) for (String s : story.subList(Math.max(0, story.size() - 4), story.size())) System.out.println("  after " + s);
                        System.out.printf("  sent  %s%n  want  %s%n  got   %s%n", brief(step), want, got);
                    }
                    story.add(brief(step));
                    if (got != null && got.path("connection").asText().equals("silent") && !step.has("silent")) break;
                }
            }
            int[] s = subjects.computeIfAbsent(talk.get("subject").asText(), k -> new int[2]);
            s[0]++;
            if (bad > 0) { different++; s[1]++; if (mark) { talk.put("flaky", true); } }
        }
        subjects.forEach((k, v) -> System.out.printf("%-12s %4d conversations, %d differ%n", k, v[0], v[1]));
        if (!apis.isEmpty()) System.out.println("first difference of a conversation, by request: " + apis);
        System.out.printf("%d conversations, %d differ; %d answers, %d differ, %d only in error texts, %d only in which partitions go to whom, %d ignored%n",
            had, different, answers, kinds[3], kinds[1], kinds[2], ignored);
        if (flaky + left > 0) System.out.printf("left out: %d flaky conversations, %d that restart the server%n", flaky, left);
        if (mark) write(file, talks);
        return different;
    }

    private static String complaint = "";

    /** A server that can't change its transaction.version still runs all other conversations. */
    private static void wantLatest() throws Exception {
        try { Session.setTransactionVersion(SERVER, 2); } catch (IOException e) {
            if (!complaint.equals(e.getMessage())) System.out.println(complaint = e.getMessage());
        }
    }

    static final boolean ALL = Boolean.parseBoolean(System.getenv("ALL"));

    static String brief(JsonNode step) {
        if (!step.has("on")) return step.toString();
        String on = step.get("on").asText() + ": ";
        if (!step.has("api")) return on + (step.has("silent") ? "silent" : "answer");
        return on + (step.path("later").asBoolean() ? "send " : "") + step.get("api").asText() + " v" + step.get("version").asInt() + " " + step.get("request");
    }

    static Kind compare(JsonNode want, JsonNode got) {
        if (Objects.equals(want, got)) return Kind.SAME;
        if (want == null || got == null) return Kind.DIFFERENT;
        JsonNode w = withoutTexts(want), g = withoutTexts(got);
        if (w.equals(g)) return Kind.TEXT;
        return counted(w).equals(counted(g)) ? Kind.PLACEMENT : Kind.DIFFERENT;
    }

    private static JsonNode withoutTexts(JsonNode n) {
        n = n.deepCopy();
        for (String text : List.of("errorMessage", "acknowledgeErrorMessage", "statusDetail"))
            for (JsonNode o : n.findParents(text)) ((ObjectNode) o).remove(text);
        return n;
    }

    /** Assignments with the number of partitions instead of the partitions. */
    private static String counted(JsonNode n) {
        n = n.deepCopy();
        for (String field : List.of("assignment", "targetAssignment")) for (JsonNode a : n.findValues(field))
            for (JsonNode o : a.findParents("partitions")) ((ObjectNode) o).put("partitions", o.get("partitions").size());
        return n.toString();
    }
}
