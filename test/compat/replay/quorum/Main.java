// Main records the scenarios of text files, replays a recording, or prints it.
//   record FILE.gz SCENARIOS…     runs every scenario twice and records the responses
//   replay FILE.gz                runs the scenarios of the recording and prints each difference
//   show FILE.gz                  prints the recording in readable form
// ONLY is a regular expression for the names of scenarios.
// IGNORE is a regular expression for differences that don't count (see README.md).
// NODE is the program that starts node 1, PORT its port, STATE a directory for its data.
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.node.*;
import java.io.*;
import java.nio.charset.StandardCharsets;
import java.nio.file.*;
import java.util.*;
import java.util.zip.*;

public final class Main {
    public static void main(String[] args) throws Exception {
        Path file = Path.of(args[1]);
        String only = Objects.requireNonNullElse(System.getenv("ONLY"), "");
        if (args[0].equals("show")) { show(read(file), only); return; }
        if (args[0].equals("record")) record(file, List.of(args).subList(2, args.length), only);
        else System.exit(replay(read(file), only) ? 0 : 1);
        System.exit(0);
    }

    // ---- the three modes ----------------------------------------------------------------------

    private static void record(Path file, List<String> texts, String only) throws Exception {
        List<ObjectNode> scripts = new ArrayList<>();
        for (String t : texts) parse(Path.of(t), scripts);
        scripts.removeIf(s -> !find(s, only));
        List<ObjectNode> first = run(scripts), second = ONCE ? first : run(scripts);
        int answers = 0, flaky = 0;
        try (Writer out = new OutputStreamWriter(new GZIPOutputStream(Files.newOutputStream(file)), StandardCharsets.UTF_8)) {
            for (int i = 0; i < first.size(); i++) {
                for (int j = 0; j < first.get(i).path("steps").size(); j++) {
                    ObjectNode a = (ObjectNode) first.get(i).path("steps").get(j);
                    JsonNode b = second.get(i).path("steps").path(j);
                    if (a.has("answer")) answers++;
                    if (judged(a, true).equals(judged(b, true))) continue;
                    flaky++;
                    System.out.println(print(scripts.get(i), a, a, b));
                    a.put("flaky", true);
                }
                out.write(first.get(i) + "\n");
            }
        }
        System.out.println(first.size() + " scenarios, " + answers + " answers, " + flaky + " flaky");
    }

    private static boolean replay(List<ObjectNode> recorded, String only) throws Exception {
        recorded.removeIf(s -> !find(s, only));
        List<ObjectNode> now = run(recorded);
        int answers = 0, different = 0, bad = 0, ignored = 0, unreached = 0;
        for (int i = 0; i < recorded.size(); i++) {
            int before = different;
            for (int j = 0; j < recorded.get(i).path("steps").size(); j++) {
                JsonNode want = recorded.get(i).path("steps").get(j), got = now.get(i).path("steps").path(j);
                if (want.has("answer")) answers++;
                if (got.isMissingNode()) { unreached++; continue; }
                if (want.has("flaky") || judged(want, true).equals(judged(got, true))) continue;
                if (judged(want, false).equals(judged(got, false))) { System.out.println("text " + print(recorded.get(i), want, want, got)); continue; }
                String text = print(recorded.get(i), want, want, got);
                if (text.indexOf('\n') < 0) { ignored++; continue; }
                different++;
                System.out.println(text);
            }
            if (different > before) bad++;
        }
        kinds.forEach((k, n) -> System.out.println(String.format("%5d  %s", n, k)));
        System.out.println(recorded.size() + " scenarios, " + answers + " answers, " + different + " differences in " + bad + " scenarios"
            + (ignored > 0 ? ", " + ignored + " ignored" : "") + (unreached > 0 ? ", " + unreached + " steps not reached" : ""));
        return different == 0;
    }

    private static void show(List<ObjectNode> recorded, String only) {
        for (ObjectNode s : recorded) if (find(s, only)) show(s);
    }

    private static void show(ObjectNode s) {
        System.out.println("== " + s.path("scenario").asText() + ": " + s.path("shows").asText());
        for (JsonNode step : s.path("steps")) {
            System.out.println(step.path("do").asText() + (step.has("flaky") ? "   (flaky)" : ""));
            ObjectNode a = judged(step, true);
            if (!a.isEmpty()) System.out.println("    -> " + brief(a.size() == 1 && a.has("answer") ? a.get("answer") : a).toString().replace("\"", ""));
        }
        System.out.println();
    }

    /** ONCE skips the second run. This is useful while writing a scenario. */
    private static final boolean ONCE = System.getenv("ONCE") != null;

    // ---- scenarios ----------------------------------------------------------------------------

    private static boolean find(JsonNode s, String only) { return java.util.regex.Pattern.compile(only).matcher(s.path("scenario").asText()).find(); }

    private static String print(JsonNode script, JsonNode step, JsonNode a, JsonNode b) {
        String line = script.path("scenario").asText() + ": " + step.path("do").asText();
        List<String> all = new ArrayList<>();
        differences("", judged(a, true), judged(b, true), all);
        all.removeIf(d -> !IGNORE.isEmpty() && java.util.regex.Pattern.compile(IGNORE).matcher(line + " " + d).find());
        for (String d : all) kinds.merge(who(step) + " " + d.substring(0, d.indexOf(": ")).replaceAll("\\[\\d+\\]", "").replaceAll("^(within|after) \\d+", "$1"), 1, Integer::sum);
        return line + String.join("", all.stream().map(d -> "\n    " + d).toList());
    }

    private static final String IGNORE = Objects.requireNonNullElse(System.getenv("IGNORE"), "");

    /** The number of differences of each kind: which request, and which field differs. */
    private static final Map<String, Integer> kinds = new TreeMap<>();

    private static String who(JsonNode step) {
        String line = step.path("do").asText();
        if (!step.has("api")) return line.matches("\\w+ (answers|silent).*") ? "later answer" : line.split(" ")[0].matches("\\d") ? "node 1 asks" : line.split(" ")[0];
        return (line.matches("(\\w+(@\\w+)?: )?\\d .*") ? "voter" : "client") + " " + step.path("api").asText();
    }

    /** Lists each position where two responses differ, with both values. */
    private static void differences(String path, JsonNode a, JsonNode b, List<String> text) {
        if (a.equals(b)) return;
        if (a.isObject() && b.isObject()) {
            Set<String> names = new LinkedHashSet<>();
            a.fieldNames().forEachRemaining(names::add);
            b.fieldNames().forEachRemaining(names::add);
            for (String n : names) differences(path.isEmpty() ? n : path + "." + n, a.path(n), b.path(n), text);
        } else if (a.isArray() && b.isArray() && a.size() == b.size()) {
            for (int i = 0; i < a.size(); i++) differences(path + "[" + i + "]", a.get(i), b.get(i), text);
        } else text.add(path + ": recorded " + (a.isMissingNode() ? "nothing" : a) + ", now " + (b.isMissingNode() ? "nothing" : b));
    }

    /** Removes values without information: NONE, -1, null, false, empty lists. Only for display. */
    private static JsonNode brief(JsonNode n) {
        if (n.isArray()) { ArrayNode a = Wire.JSON.createArrayNode(); n.forEach(e -> a.add(brief(e))); return a; }
        if (!n.isObject()) return n;
        ObjectNode o = Wire.JSON.createObjectNode();
        n.fields().forEachRemaining(e -> {
            JsonNode v = e.getValue();
            if (!v.isNull() && !v.asText().equals("NONE") && !v.asText().equals("-1") && !(v.isArray() && v.isEmpty()) && !(v.isBoolean() && !v.asBoolean() && !e.getKey().contains(" "))) o.set(e.getKey(), brief(v));
        });
        return o;
    }

    /**
     * The parts of a step that a replay compares: all responses, with or without the error texts.
     */
    private static ObjectNode judged(JsonNode step, boolean texts) {
        ObjectNode o = Wire.JSON.createObjectNode();
        step.fields().forEachRemaining(e -> { if (!Set.of("do", "api", "version", "request", "flaky", "took").contains(e.getKey())) o.set(e.getKey(), e.getValue().deepCopy()); });
        if (!texts) for (JsonNode parent : o.findParents("errorMessage")) ((ObjectNode) parent).remove("errorMessage");
        return o;
    }

    /**
     * "== NAME: what it shows" starts a scenario; every other line is a step. Lines starting with #
     * are comments.
     */
    private static void parse(Path file, List<ObjectNode> scripts) throws IOException {
        ArrayNode steps = null;
        for (String line : Files.readAllLines(file)) {
            if (line.startsWith("== ")) {
                String[] head = line.substring(3).split(": ", 2);
                ObjectNode s = Wire.JSON.createObjectNode().put("scenario", head[0]).put("shows", head[1]);
                scripts.add(s);
                steps = s.putArray("steps");
            } else if (!line.isBlank() && !line.startsWith("#")) steps.addObject().put("do", line.trim());
        }
    }

    private static List<ObjectNode> read(Path file) throws IOException {
        List<ObjectNode> all = new ArrayList<>();
        try (BufferedReader in = new BufferedReader(new InputStreamReader(new GZIPInputStream(Files.newInputStream(file)), StandardCharsets.UTF_8))) {
            for (String line; (line = in.readLine()) != null; ) all.add((ObjectNode) Wire.JSON.readTree(line));
        }
        return all;
    }

    private static List<ObjectNode> run(List<ObjectNode> scripts) throws Exception {
        List<ObjectNode> done = new ArrayList<>();
        // A cold JVM responds to node 1 too late. So the first scenarios get an additional run that
        // doesn't count.
        for (ObjectNode s : scripts.subList(0, Math.min(2, scripts.size()))) run(s);
        for (ObjectNode s : scripts) {
            long from = System.nanoTime();
            done.add(run(s));
            if (System.getenv("TRACE") != null) { show(done.get(done.size() - 1)); System.out.println((System.nanoTime() - from) / 1_000_000 + " ms " + s.path("scenario").asText() + "\n"); }
        }
        return done;
    }

    private static int number;

    private static ObjectNode run(ObjectNode script) throws IOException {
        ObjectNode result = Wire.JSON.createObjectNode();
        result.set("scenario", script.get("scenario"));
        result.set("shows", script.get("shows"));
        ArrayNode rows = result.putArray("steps");
        Play play = new Play(Path.of(System.getenv("STATE"), "node" + ++number));
        for (JsonNode step : script.path("steps")) {
            String line = step.path("do").asText();
            try {
                // Parse it again, so that its numbers have the same types as in the recording.
                JsonNode row = Wire.JSON.readTree(play.step(line).toString());
                rows.add(row);
                // Without the request that node 1 should have sent, the rest is meaningless.
                if (row.path("answer").asText().equals("nothing") && step.has("answer") && !step.path("answer").asText().equals("nothing")) break;
            } catch (Exception e) {
                if (System.getenv("TRACE") != null) e.printStackTrace();
                rows.addObject().put("do", line).put("answer", "failed: " + e);
                break;
            }
        }
        play.close();
        return result;
    }
}
