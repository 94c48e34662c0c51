package admin

import (
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/cli/tool/tooltest"
	"github.com/highwater/highwater/internal/kafka"
)

func TestDoubtfulJSON(t *testing.T) {
	f := func(entry, rest, want string) {
		t.Helper()
		_, err := ReadJSONFile(tooltest.WritePlan(t, "{\"version\": 1, \"partitions\": [\r\n{"+entry+"}\r\n]}"+rest))
		if (err == nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) {
			t.Errorf("%s: got %v, want %s", entry, err, want)
		}
	}
	f(`"topic": "t", "partition": 0, "offset": -1, "note": {"offset": "x"}`, "\nSave this", "")
	f(`"replicas": [1, 2], "log_dirs": ["any", "/d"]`, "", "")
	f(`"offset": 1`, "\n{}", "line 4: more JSON follows")
	f(`"offset": 1, "offset": 9`, "", `line 2: "offset" appears twice`)
	f(`"offset": 1,`, "", "line 2: the file is not valid JSON")
	f("\"log_dirs\": [\"/j\xf6rg\"]", "", "line 2: the text is not valid UTF-8")
	f("\"log_dirs\": [\"/jörg\"], \"note\": \"J\xf6rg\"", "\nf\xfcr sp\xe4ter", "")
	f("\x00a\x00", "", "line 2: the text has zero bytes")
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
	plan, err := ParsePlan([]byte(`{"version":1,"partitions":[{"topic":"t","partition":0,"replicas":[1],"log_dirs":["/d//"]}]}`))
	if err != nil || plan.dirs[replicaKey{kafka.TopicPartition{Topic: "t", Partition: 0}, 1}] != "/d" {
		t.Errorf("%+v, %v", plan, err)
	}
}
