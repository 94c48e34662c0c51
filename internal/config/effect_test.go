package config

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

var allTables = []*Table{BrokerTable, TopicTable, GroupTable, ClientMetricsTable, UserQuotaTable, IPQuotaTable, BrokerQuotaTable}

// literals returns, for each string literal in the sources, the files containing it. A use of a
// generated method counts as a literal with its key. literals ignores the tools, and files in
// package config that only describe or validate values.
func literals(t *testing.T) map[string][]string {
	t.Helper()
	out, keys := make(map[string][]string), accessors(t)
	root := filepath.Join("..", "..", "internal")
	skip := map[string]bool{"config/effect.go": true, "config/removed.go": true, "config/describe.go": true, "config/docs.go": true,
		"config/dynamic.go": true, "config/validate.go": true, "config/group.go": true, "config/report.go": true, "config/checklist.go": true,
		"config/zz_generated_accessors.go": true}
	err := filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		name, _ := filepath.Rel(root, path)
		name = filepath.ToSlash(name)
		if d.IsDir() {
			if name == "config/gen" || name == "cli" || name == "client" || name == "mirror" || name == "schema" || name == "arch" || name == "sim" || name == "testkit" || d.Name() == "testdata" {
				return filepath.SkipDir
			}
			return nil
		}
		if !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go") || skip[name] || strings.HasPrefix(name, "config/table_") {
			return nil
		}
		src, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		f, err := parser.ParseFile(token.NewFileSet(), path, src, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		ast.Inspect(f, func(n ast.Node) bool {
			var method *ast.SelectorExpr
			switch n := n.(type) {
			case *ast.BasicLit:
				if s, err := strconv.Unquote(n.Value); err == nil && n.Kind == token.STRING {
					out[s] = append(out[s], name)
				}
			case *ast.CallExpr:
				if len(n.Args) == 0 {
					method, _ = n.Fun.(*ast.SelectorExpr)
				}
			case *ast.SelectorExpr:
				if types.ExprString(n.X) == "(*config.Broker)" {
					method = n
				}
			}
			if method != nil && keys[method.Sel.Name] != "" {
				key := keys[method.Sel.Name]
				out[key] = append(out[key], name)
			}
			return true
		})
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// accessors returns the key of each generated method.
func accessors(t *testing.T) map[string]string {
	t.Helper()
	src, err := os.ReadFile("zz_generated_accessors.go")
	if err != nil {
		t.Fatal(err)
	}
	keys := make(map[string]string)
	for _, m := range regexp.MustCompile(`// (\w+) returns\s(?:// )?([\w.]*\w)`).FindAllStringSubmatch(string(src), -1) {
		keys[m[1]] = m[2]
	}
	return keys
}

func anyFileHas(t *testing.T, dir, text string) bool {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(dir, "*.go"))
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range files {
		src, err := os.ReadFile(f)
		if err != nil {
			t.Fatal(err)
		}
		if !strings.HasSuffix(f, "_test.go") && strings.Contains(string(src), text) {
			return true
		}
	}
	return false
}

// TestEveryKeyHasItsEffect verifies that every key has an effect class. The name or the method of a
// key that is in force should occur in the sources. A broker key also counts as used if it provides
// the default of a topic or group key that is in force. A key without effect should not be used and
// should have a reason.
func TestEveryKeyHasItsEffect(t *testing.T) {
	found := literals(t)
	asDefault := make(map[string]bool)
	for _, k := range slices.Concat(TopicTable.Keys, GroupTable.Keys) {
		for _, s := range k.Synonyms {
			if k.Effect == InForce {
				asDefault[s.Name] = true
			}
		}
	}
	// validate.go derives the listeners from these keys. The node reads the resulting fields.
	for key, field := range map[string]string{"advertised.listeners": "AdvertisedBroker", "inter.broker.listener.name": "InterBrokerListener",
		"security.inter.broker.protocol": "InterBrokerListener"} {
		if !anyFileHas(t, filepath.Join("..", "node"), "."+field) {
			t.Errorf("%s: nobody reads Broker.%s", key, field)
		}
		found[key] = append(found[key], "config/validate.go")
	}
	methods := map[string]string{}
	for method, key := range accessors(t) {
		methods[key] = method
	}
	// server-start reads these keys because it opens the log before it starts the node.
	for _, key := range []string{"highwater.server.log.file", "highwater.server.log.file.max.bytes", "highwater.server.log.files", "highwater.server.log.format"} {
		if anyFileHas(t, filepath.Join("..", "cli", "serve"), "."+methods[key]+"()") {
			found[key] = append(found[key], "cli")
		}
	}
	for _, table := range allTables {
		count := make(map[Effect]int)
		for _, k := range table.Keys {
			count[k.Effect]++
			places := found[k.Name]
			switch k.Effect {
			case InForce:
				if len(places) == 0 && !(table == BrokerTable && asDefault[k.Name]) {
					t.Errorf("%s: %s is said to be in force, but nothing reads it: say NoEffect and Why in its row", table.Area, k.Name)
				}
				if k.Why != "" {
					t.Errorf("%s: %s is in force and needs no reason", table.Area, k.Name)
				}
			case NoEffect, Refused:
				if k.Why == "" {
					t.Errorf("%s: %s: no reason why it is %v", table.Area, k.Name, k.Effect)
				}
				for _, p := range places {
					if (table == BrokerTable || table == BrokerQuotaTable) && k.Effect == NoEffect && !strings.HasPrefix(p, "config/") {
						t.Errorf("%s is said to have no effect, but %s names it: say InForce in its row and run `make docs`", k.Name, p)
					}
				}
			default:
				t.Errorf("%s: %s has no effect class: add Effect to its row", table.Area, k.Name)
			}
		}
		t.Logf("%s: %d in force, %d without effect, %d refused", table.Area, count[InForce], count[NoEffect], count[Refused])
	}
}

// TestTopicFieldsAreRead verifies that every field of Topic whose key is in force is read outside
// of this package.
func TestTopicFieldsAreRead(t *testing.T) {
	unread := map[string]bool{ // their keys have no effect, or the controller reads the key itself
		"UncleanLeaderElection": true,
	}
	f, err := parser.ParseFile(token.NewFileSet(), "topic.go", nil, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	n := 0
	ast.Inspect(f, func(node ast.Node) bool {
		ts, ok := node.(*ast.TypeSpec)
		if !ok || ts.Name.Name != "Topic" {
			return true
		}
		for _, field := range ts.Type.(*ast.StructType).Fields.List {
			for _, name := range field.Names {
				n++
				if anyFileHas(t, filepath.Join("..", "node", "assembly"), "t."+name.Name) == unread[name.Name] {
					t.Errorf("Topic.%s: read by package assembly: %v", name.Name, !unread[name.Name])
				}
			}
		}
		return false
	})
	if n < 30 {
		t.Errorf("only %d fields", n)
	}
}

// TestWithoutEffect verifies that a key without effect is reported only if its value differs from
// the default. Secrets are never shown.
func TestWithoutEffect(t *testing.T) {
	b := base(t, "num.io.threads", "16", "num.network.threads", "3", "background.threads", " 10 ", "sasl.oauthbearer.assertion.private.key.passphrase", "geheim",
		"super.users", "User:a", "listener.name.plaintext.sasl.oauthbearer.assertion.private.key.passphrase", "geheim", "listener.name.plaintext.max.connections", "5",
		"rsm.config.bucket", "b", "metric.reporters", "com.acme.Reporter", "zookeeper.connect", "z:1", "message.max.bytes", "1000")
	var got []string
	for _, n := range b.WithoutEffect() {
		if n.Text == "" {
			t.Errorf("%s: no reason", n.Key)
		}
		got = append(got, n.Key+"="+n.Value)
	}
	want := "listener.name.plaintext.sasl.oauthbearer.assertion.private.key.passphrase=[hidden] metric.reporters=com.acme.Reporter num.io.threads=16 rsm.config.bucket=b " +
		"sasl.oauthbearer.assertion.private.key.passphrase=[hidden]"
	if strings.Join(got, " ") != want {
		t.Errorf("got  %s\nwant %s", strings.Join(got, " "), want)
	}
}

// TestRefuseReplicaSelector verifies that only Kafka's own replica selector is accepted.
func TestRefuseReplicaSelector(t *testing.T) {
	for value, want := range map[string]string{
		"org.apache.kafka.common.replica.RackAwareReplicaSelector": "",
		"com.acme.Nearest": "Invalid value com.acme.Nearest for configuration replica.selector.class: Java plug-ins cannot be loaded",
	} {
		got := ""
		if err := base(t, "replica.selector.class", value).Refuse(); err != nil {
			got = err.Error()
		}
		if got != want {
			t.Errorf("%s: %q, want %q", value, got, want)
		}
	}
}
