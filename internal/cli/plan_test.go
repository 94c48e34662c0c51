package cli

import (
	"fmt"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
)

func TestOffsetRows(t *testing.T) {
	f := func(text, want string) {
		t.Helper()
		rows, err := parseOffsetRows("f", text, []string{"g"})
		var got string
		for _, r := range rows {
			got += fmt.Sprintf("%s %v=%d;", r.group, r.TopicPartition, r.offset)
		}
		if err != nil {
			got = err.Error()
		}
		if err == nil && got != want || err != nil && (!strings.HasPrefix(want, "f, line") || !strings.HasPrefix(got, want)) {
			t.Errorf("%q: got %s, want %s", text, got, want)
		}
	}
	for _, text := range []string{
		"a,0,5\nb,1,7", "a;0;5\rb;1;7\r", "a\t0\t5\r\nb\t1\t7\r\n\x1a", "a|0|5\nb|1|7", "a 0 5\n  b   1 7", "\"a\";\"0\";\" 5\"\n\ufeffb,1,\u00a07",
		"sep=;\na;0;5;;\n;;;;\nb;1;7;;", ",a,0,5\n,b,1,7", "# old\n#a,0,1\na,0,5.0\nb,01,+7\na,0,5", "topic,partition,offset\na,0,5\nTopic,Partition,Offset\nb,1,7",
		"Plan for Monday,,\n\nOffset,Topic,Partition,Note\n5,a,0\n7,b,1,late", "\nGROUP  TOPIC  PARTITION  NEW-OFFSET\ng  a  0  5\ng  b  1  7",
		"\nWarn: Partition 1 from topic b is empty. Falling back to latest known offset.\ng,a,0,5\ng,b,1,7",
	} {
		f(text, "g a-0=5;g b-1=7;")
	}
	f("a,0,5\na,1,-1", "f, line 2: the offset -1 is negative")
	f("a,-1,5", "f, line 1: the partition -1 is negative")
	f("a,0,5\n\na,0,6", "f, line 3: a-0 gets offset 6 here, but 5 in line 1")
	f("a,0,5\na,1,1,234", "f, line 2: expected 3 fields as in line 1")
	f("g,a,0,5\n,a,1,5", "f, line 2: expected 4 fields as in line 1")
	f("a,0\na,1,5", "f, line 1: expected topic,partition,offset")
	f("a,0,", "f, line 1: expected topic,partition,offset")
	f("a b,0,5", `f, line 1: "a b" is not the name of a topic`)
	f(`a,0,"5"6`, `f, line 1: "6" follows a closing quote`)
	f(`a,0,"5`, "f, line 1: a quote is not closed")
	for _, header := range []string{"topic,partition,offset,new offset", "team,topic,partition,offset", "topic,partition,lag"} {
		f(header+"\na,0,5,6", "f, line 1: the header must name")
	}
	f("a,1,5\n#REF!,0,7", `f, line 2: "#REF!" is not the name of a topic`)
	f("#N/A;a;0;7", `f, line 1: "#N/A" is not the name of a group`)
	f("a,0,1,500", "f, line 1: the offset seems to have a comma")
	f("a,0,99999999999999999999", "f, line 1: the offset 99999999999999999999 is too large")
	for _, number := range []string{"1.000", "1,000", "1.5", "1 000", "1.2E+11", "0x10", "latest"} {
		f("a;0;"+number, fmt.Sprintf("f, line 1: the offset %q is not a number", number))
	}
}

func TestDoubtfulJSON(t *testing.T) {
	f := func(entry, rest, want string) {
		t.Helper()
		_, err := readJSONFile(writePlan(t, "{\"version\": 1, \"partitions\": [\r\n{"+entry+"}\r\n]}"+rest))
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %s", entry, err, want)
		}
	}
	f(`"topic": "t", "partition": 0, "offset": -1, "note": {"offset": "x"}`, "\nSave this", "")
	f(`"replicas": [1, 2], "log_dirs": ["any", "/d"]`, "", "")
	f(`"offset": 1`, "\n{}", "line 4: more JSON follows")
	f(`"offset": 1, "offset": 9`, "", `line 2: "offset" appears twice`)
	f(`"offset": 1,`, "", "line 2: the file is not valid JSON")
	f(`"offset": -2`, "", `line 2: "offset" has the negative value -2`)
	f(`"offset": 1.5`, "", `line 2: "offset" has the value 1.5`)
	f(`"partition": -1`, "", `line 2: "partition" has the negative value -1`)
	f(`"replicas": [1, "2"]`, "", `line 2: "replicas" has the value "2"`)
	f(`"replicas": "1"`, "", `line 2: "replicas" has the value "1"; write a list`)
	f(`“offset”: 1`, "", "line 2: the file is not valid JSON: it has the quotation mark “")
	f(`"topic": "t "`, "", `line 2: "t " is not the name of a topic`)
	f(`"logDirs": ["/d"]`, "", `line 2: "logDirs" would be ignored; write "log_dirs"`)
	f(`"log_dirs": [null]`, "", "line 2: the log directory null is neither")
}

func TestLogDirWithSlash(t *testing.T) {
	plan, err := parsePlan([]byte(`{"version":1,"partitions":[{"topic":"t","partition":0,"replicas":[1],"log_dirs":["/d//"]}]}`))
	if err != nil || plan.dirs[replicaKey{kafka.TopicPartition{Topic: "t", Partition: 0}, 1}] != "/d" {
		t.Errorf("%+v, %v", plan, err)
	}
}

// TestDoubtfulFiles checks that one doubtful line keeps a tool from changing anything.
func TestDoubtfulFiles(t *testing.T) {
	v, dir := startTestNode(t), t.TempDir()
	v.create("a")
	v.expect("", runVerifiableProducer, "--topic", "a", "--max-messages", "10")
	refused := func(want string, run func(*Env) int, text string, args ...string) {
		t.Helper()
		if status, out := v.tool(t.Context(), run, strings.NewReader(""), append(args, writeIn(t, dir, "f", text))...); status != 1 || !strings.Contains(out, want) {
			t.Errorf("%q printed\n%s\nwant %s", args, out, want)
		}
	}
	v.expect("", runConsumerGroups, "--reset-offsets", "--group", "g", "--topic", "a", "--to-offset", "9", "--execute")
	for _, run := range []func(*Env) int{runConsumerGroups, runShareGroups, runStreamsGroups} {
		refused("line 1: the offset -1 is negative", run, "a,0,-1", "--reset-offsets", "--group", "new", "--execute", "--from-file")
	}
	refused(`line 2: the partitions "b-0,a-1" do not exist`, runConsumerGroups, "g,a,0,1\nh,b,0,1\nh,a,1,1", "--reset-offsets", "--group", "g", "--group", "h", "--execute", "--from-file")
	v.expect("a,0,9", runConsumerGroups, "--reset-offsets", "--group", "g", "--topic", "a", "--to-current", "--dry-run", "--export")

	refused("b-0\terror: org.apache.kafka.common.errors.UnknownTopic", runDeleteRecords, `{"partitions":[{"topic":"b","partition":0,"offset":5}]}`, "--offset-json-file")
	refused("negative value -5", runDeleteRecords, `{"partitions":[{"topic":"a","partition":0,"offset":5},{"topic":"b","partition":0,"offset":-5}]}`, "--offset-json-file")
	refused("`offset` in {\"partition\":0,\"topic\":\"a\"}", runDeleteRecords, `{"partitions":[{"topic":"a","partition":0}]}`, "--offset-json-file")
	refused("line 1: the file is not valid JSON", runDeleteRecords, "// old\n{}", "--offset-json-file")
	v.expect("a:0:0", runGetOffsets, "--topic", "a", "--time", "earliest")

	alter := []string{"--alter", "--topic", "a", "--add-config-file"}
	refused("line 2: retention.ms has another value in line 1", runConfigs, "retention.ms=1000\nretention.ms=1", alter...)
	refused("line 1: expected key=value", runConfigs, "cleanup.policy\n", alter...)
	v.expect("", runConfigs, append(alter, writeIn(t, dir, "f", utf16Text("retention.ms = 86400000 \r\nretention.ms 86400000")[2:]))...)
	v.expect("retention.ms=86400000 sensitive", runConfigs, "--describe", "--topic", "a")
}

// TestNoOffsetReset reads with auto.offset.reset=none in a group without a commit.
func TestNoOffsetReset(t *testing.T) {
	v := startTestNode(t)
	v.create("a")
	v.expect("", runVerifiableProducer, "--topic", "a", "--max-messages", "3")
	for _, protocol := range []string{"classic", "consumer"} {
		args := []string{"--topic", "a", "--group", protocol, "--timeout-ms", "20000", "--command-property", "group.protocol=" + protocol}
		v.expect("NoOffsetForPartitionException: Undefined offset with no reset policy for partitions: [a-0]", runConsoleConsumer, append(args, "--command-property", "auto.offset.reset=none")...)
		v.expect("total of 3 messages", runConsoleConsumer, append(args, "--from-beginning", "--max-messages", "3")...)
	}
}
