//go:build integration

package api

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/peer"
)

// script runs Kafka's own tools. It either compares their output with a file in testdata, or
// records it there.
type script struct {
	nodes    []peer.Node
	file     string
	golden   map[string]printed
	recorded []printed
}

func newScript(t *testing.T, file string, nodes ...peer.Node) *script {
	t.Helper()
	k := &script{nodes: nodes, file: filepath.Join("testdata", file), golden: map[string]printed{}}
	if *record {
		return k
	}
	b, err := os.ReadFile(k.file)
	if err != nil {
		t.Fatal(err)
	}
	var recorded []printed
	if err := json.Unmarshal(b, &recorded); err != nil {
		t.Fatal(err)
	}
	for _, p := range recorded {
		k.golden[p.Name] = p
	}
	return k
}

func (k *script) run(t *testing.T, c toolCase) {
	t.Run(c.name, func(t *testing.T) {
		n := k.nodes[0]
		fill := strings.NewReplacer("{B}", n.Addr(), "{C}", n.Controller(), "{DIR}", n.Home(), "{LOG}", n.Data())
		var argv []string
		for _, a := range c.argv {
			argv = append(argv, fill.Replace(a))
		}
		lines := func(s string, tidy []func(string) string) []string {
			for i, other := range k.nodes[1:] {
				name := strconv.Itoa(i + 2)
				s = strings.ReplaceAll(s, other.Home(), "{DIR"+name+"}")
				s = addresses(other, "{B"+name+"}", "{C"+name+"}", "{BPORT"+name+"}", "{CPORT"+name+"}").Replace(s)
			}
			s = places(n, s)
			for _, f := range tidy {
				s = f(s)
			}
			l := strings.Split(strings.TrimRight(s, "\n"), "\n")
			l = slices.DeleteFunc(l, func(x string) bool { return x == "" || strings.HasPrefix(x, "\tat ") })
			if c.first > 0 && len(l) > c.first {
				l = l[:c.first]
			}
			return l
		}
		var log string
		call := func() printed {
			r := jvm(t).Must(t, c.tool, c.stdin, argv...)
			log = r.Log
			return printed{Name: c.name, Exit: r.Exit, Stdout: lines(r.Stdout, c.tidy), Stderr: lines(r.Stderr, nil)}
		}
		want, known := k.golden[c.name]
		if software() == peer.Kafka && c.reads() {
			// Kafka's brokers apply quotas and configs shortly after they report the metadata.
			<-time.After(time.Second)
		}
		if live := peer.ClusterOf(t, k.nodes...); c.reads() && len(live.Live()) > 0 {
			live.Settle()
		}
		var got printed
		_ = wait.Poll(func() error { // the comparison below reports the last difference
			got = call()
			if c.waits && known && !*record && !got.equal(want) {
				return errors.New("the output differs")
			}
			return nil
		})
		if *record {
			k.recorded = append(k.recorded, got)
			return
		}
		if !known {
			t.Fatalf("nothing recorded: run with -broker=kafka -record")
		}
		if deviates("tools/" + c.name) { // a periodic sync may have removed the difference by now
			return
		}
		if c.name == "api versions" {
			got.Stdout, want.Stdout = advertised(t, got.Stdout, want.Stdout)
		}
		if got.Exit != want.Exit {
			t.Errorf("exit %d, want %d", got.Exit, want.Exit)
		}
		compareLines(t, "stdout", got.Stdout, want.Stdout)
		compareLines(t, "stderr", got.Stderr, want.Stderr)
		if t.Failed() && log != "" {
			t.Logf("logged: %s", log)
		}
	})
}

// save writes the recorded output to the file.
func (k *script) save(t *testing.T) {
	t.Helper()
	if !*record || t.Failed() {
		return
	}
	b, err := json.MarshalIndent(k.recorded, "", " ")
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(k.file, append(b, '\n'), 0o644); err != nil {
		t.Fatal(err)
	}
}

// addresses returns a replacer for a node's addresses and ports.
func addresses(n peer.Node, broker, controller, brokerPort, controllerPort string) *strings.Replacer {
	return strings.NewReplacer(n.Addr(), broker, n.Controller(), controller, strings.TrimPrefix(n.Addr(), "127.0.0.1:"), brokerPort,
		strings.TrimPrefix(n.Controller(), "127.0.0.1:"), controllerPort)
}

// places replaces everything specific to this run: addresses, paths, and topic and directory IDs.
func places(n peer.Node, s string) string {
	s = strings.NewReplacer(n.Home(), "{DIR}", peer.DefaultClusterID, "{CLUSTER}").Replace(s)
	s = addresses(n, "{B}", "{C}", "{BPORT}", "{CPORT}").Replace(s)
	return ids.ReplaceAllStringFunc(s, func(id string) string {
		if words.MatchString(id) {
			return id
		}
		return "{ID}"
	})
}
