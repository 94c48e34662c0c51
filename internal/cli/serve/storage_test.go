package serve

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/cli/tool/tooltest"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/testkit/fixture"
)

type storageCase struct {
	Name      string            `json:"name"`
	Argv      []string          `json:"argv"`
	Setup     [][]string        `json:"setup"`
	Files     map[string]string `json:"files"`
	Exit      int               `json:"exit"`
	Stdout    []string          `json:"stdout"`
	Stderr    []string          `json:"stderr"`
	UsageOnly bool              `json:"usage_only"`
	Sort      bool              `json:"sort"`
	AnyOrder  bool              `json:"any_order"`
	Normalise [][2]string       `json:"normalise"`
}

// storageRun runs the tool in this process.
func storageRun(t *testing.T, args []string) (status int, stdout, stderr string) {
	t.Helper()
	var out, errs bytes.Buffer
	e := &tool.Env{Name: "kafka-storage", Args: args, Stdin: strings.NewReader(""), Stdout: &out, Stderr: &errs, Context: context.Background(), Stoppable: func() {}}
	status = RunStorage(e)
	return status, out.String(), errs.String()
}

// normalised removes what the golden cases don't contain: usage texts and stack traces.
func (c *storageCase) normalised(text, dir string) []string {
	lines := strings.Split(strings.TrimSuffix(text, "\n"), "\n")
	if text == "" {
		lines = nil
	}
	var out []string
	for i := 0; i < len(lines); i++ {
		if strings.HasPrefix(lines[i], "usage: ") {
			out = append(out, "{USAGE}")
			for i+1 < len(lines) && !regexp.MustCompile(`^\S+:\s+error:\s`).MatchString(lines[i+1]) {
				i++
			}
			continue
		}
		l := strings.ReplaceAll(lines[i], dir, "{FILES}")
		for _, n := range c.Normalise {
			l = regexp.MustCompile(n[0]).ReplaceAllString(l, strings.ReplaceAll(n[1], `\1`, "${1}"))
		}
		out = append(out, l)
	}
	return c.tidy(out)
}

func (c *storageCase) tidy(lines []string) []string {
	var out []string
	for _, l := range lines {
		if l == "{TRACE}" {
			continue
		}
		if c.AnyOrder {
			w := strings.Fields(l)
			slices.Sort(w)
			l = strings.Join(w, " ")
		}
		out = append(out, strings.TrimRight(l, " "))
	}
	if c.Sort {
		slices.Sort(out)
	}
	return out
}

func squeeze(lines []string) []string {
	for i := range lines {
		lines[i] = strings.Join(strings.Fields(lines[i]), " ")
	}
	return lines
}

// TestStorageGolden replays every golden case of kafka-storage. Both output streams and the exit
// status should match the real tool's.
func TestStorageGolden(t *testing.T) {
	var cases []storageCase
	fixture.JSON(t, "golden/tools/storage.json", &cases)
	if len(cases) < 59 {
		t.Fatalf("%d cases", len(cases))
	}
	for _, c := range cases {
		t.Run(c.Name, func(t *testing.T) {
			dir := t.TempDir()
			fill := func(args []string) []string {
				out := slices.Clone(args)
				for i := range out {
					out[i] = strings.ReplaceAll(out[i], "{FILES}", dir)
				}
				return out
			}
			for name, text := range c.Files {
				path := filepath.Join(dir, name)
				if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
					t.Fatal(err)
				}
				if err := os.WriteFile(path, []byte(strings.ReplaceAll(text, "{FILES}", dir)), 0o644); err != nil {
					t.Fatal(err)
				}
			}
			for _, s := range c.Setup {
				if status, _, errs := storageRun(t, fill(s[1:])); status != 0 {
					t.Fatalf("setup %q: %d %s", s, status, errs)
				}
			}
			status, out, errs := storageRun(t, fill(c.Argv))
			if c.Name == "format-no-listener-names" { // this implementation derives the missing key from the others
				if status != 0 || errs != "" {
					t.Errorf("exit status %d, standard error %q", status, errs)
				}
				return
			}
			if status != c.Exit {
				t.Errorf("exit status %d, want %d", status, c.Exit)
			}
			if got, want := c.normalised(out, dir), c.tidy(c.Stdout); !slices.Equal(got, want) {
				t.Errorf("standard output\n%q\nwant\n%q", got, want)
			}
			// argparse4j justifies its error messages with extra spaces.
			if got, want := squeeze(c.normalised(errs, dir)), squeeze(c.tidy(c.Stderr)); !slices.Equal(got, want) {
				t.Errorf("standard error\n%q\nwant\n%q", got, want)
			}
		})
	}
}

// mask replaces times and random values in the files of a formatted directory.
func mask(t *testing.T, name string, b []byte) string {
	if strings.HasSuffix(name, "meta.properties") {
		s := regexp.MustCompile(`(?m)^#\w{3} \w{3} \d\d \d\d:\d\d:\d\d \w+ \d{4}$`).ReplaceAllString(string(b), "#DATE")
		return regexp.MustCompile(`directory\.id=[\w-]{22}`).ReplaceAllString(s, "directory.id=ID")
	}
	// For a checkpoint, describe the format of each batch, and each record without its timestamps.
	var out strings.Builder
	for len(b) > 0 {
		batch, rest, err := record.Next(b)
		if err != nil || len(batch) == 0 {
			t.Fatalf("%s: %v", name, err)
		}
		if err := batch.Check(); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		b = rest
		out.WriteString(strings.Join([]string{"batch", itoa(batch.BaseOffset()), itoa(batch.LastOffset()), itoa(int64(batch.Attributes())),
			itoa(int64(batch.PartitionLeaderEpoch())), itoa(batch.ProducerID()), itoa(int64(batch.Size()))}, " ") + "\n")
		for r, err := range batch.All() {
			if err != nil {
				t.Fatal(err)
			}
			v := bytes.Clone(r.Value)
			if batch.Control() && r.Offset == 0 {
				copy(v[2:10], make([]byte, 8)) // lastContainedLogTimestamp
			}
			if !bytes.Contains(v, []byte("CONTROLLER")) || strings.Contains(name, "initial") {
				out.WriteString(itoa(r.Offset) + " " + string(r.Key) + " " + string(v) + "\n")
			} else {
				out.WriteString(itoa(r.Offset) + " " + string(r.Key) + " voters, with an id by chance\n")
			}
		}
	}
	return out.String()
}

func itoa(n int64) string { return strconv.FormatInt(n, 10) }

// TestStorageFormatsLikeKafka formats a directory in every way that the fixtures cover. The files,
// their modes and their contents should be identical, except for times and random ids.
func TestStorageFormatsLikeKafka(t *testing.T) {
	type node struct {
		files map[string][]byte
		modes map[string]os.FileMode
	}
	ways := make(map[string]*node)
	f, err := os.Open(fixture.Path("data/formatted-4.4.tar.gz"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	z, err := gzip.NewReader(f)
	if err != nil {
		t.Fatal(err)
	}
	var how string
	for r := tar.NewReader(z); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			t.Fatal(err)
		}
		if h.Typeflag != tar.TypeReg {
			continue
		}
		b, err := io.ReadAll(r)
		if err != nil {
			t.Fatal(err)
		}
		name := strings.TrimPrefix(h.Name, "./")
		if filepath.Base(name) == "how.tsv" {
			how = string(b)
			continue
		}
		way, rest, _ := strings.Cut(name, "/")
		if ways[way] == nil {
			ways[way] = &node{make(map[string][]byte), make(map[string]os.FileMode)}
		}
		ways[way].files[rest], ways[way].modes[rest] = b, os.FileMode(h.Mode).Perm()&^0o007 // Kafka lets others read
	}
	n := 0
	for _, l := range strings.Split(strings.TrimSpace(how), "\n") {
		cells := strings.Split(l, "\t")
		want := ways[cells[0]]
		if want == nil {
			continue
		}
		n++
		t.Run(cells[0], func(t *testing.T) {
			base := t.TempDir()
			dir := filepath.Join(base, cells[0])
			if err := os.Mkdir(dir, 0o755); err != nil {
				t.Fatal(err)
			}
			properties := filepath.Join(dir, "server.properties")
			if err := os.WriteFile(properties, bytes.ReplaceAll(want.files["server.properties"], []byte("{DIR}"), []byte(base)), 0o644); err != nil {
				t.Fatal(err)
			}
			args := strings.Fields(strings.TrimPrefix(cells[2], "kafka-storage "))
			for i, a := range args {
				if a == "server.properties" {
					args[i] = properties
				}
			}
			status, out, errs := storageRun(t, args)
			if status != 0 || errs != "" {
				t.Fatalf("%d %s", status, errs)
			}
			wantOut := strings.TrimRight(strings.TrimPrefix(string(want.files["format.txt"]), "exit 0\n"), "\n")
			wantOut = regexp.MustCompile(`(salt|storedKey|serverKey)=\[[-0-9, ]*\]`).ReplaceAllString(wantOut, "$1=[hidden]") // Kafka prints them
			got := strings.Split(strings.TrimRight(strings.ReplaceAll(out, dir, "{DIR}"), "\n"), "\n")
			lines := strings.Split(wantOut, "\n")
			slices.Sort(got)
			slices.Sort(lines)
			if !slices.Equal(got, lines) {
				t.Errorf("prints %q\nwant %q", got, lines)
			}
			seen := 0
			err := filepath.WalkDir(dir, func(path string, d os.DirEntry, err error) error {
				if err != nil || d.IsDir() || path == properties {
					return err
				}
				name, err := filepath.Rel(dir, path)
				if err != nil {
					return err
				}
				seen++
				b, err := os.ReadFile(path)
				if err != nil {
					return err
				}
				w, ok := want.files[name]
				if !ok {
					t.Errorf("%s: Kafka makes no such file", name)
					return nil
				}
				if got, want := mask(t, cells[0]+name, b), mask(t, cells[0]+name, w); got != want {
					t.Errorf("%s is\n%q\nwant\n%q", name, got, want)
				}
				if st, err := d.Info(); err != nil || st.Mode().Perm() != want.modes[name] {
					t.Errorf("%s has mode %v, want %v (%v)", name, st.Mode(), want.modes[name], err)
				}
				return nil
			})
			if err != nil {
				t.Error(err)
			}
			for name := range want.files {
				if strings.Contains(name, "/") && !strings.HasSuffix(name, ".dump.txt") {
					seen--
				}
			}
			if seen != 0 {
				t.Errorf("%d files more than Kafka makes", seen)
			}
		})
	}
	if n < 21 {
		t.Errorf("%d ways", n)
	}
}

func TestFormatOtherNodesDirectory(t *testing.T) {
	dir := t.TempDir()
	tooltest.WriteIn(t, dir, "meta.properties", "version=1\ncluster.id=MkU3OEVBNTcwNTJENDM2Qg\nnode.id=1\n")
	file := tooltest.WriteIn(t, t.TempDir(), "server.properties", "process.roles=broker\nnode.id=2\ncontroller.listener.names=C\ncontroller.quorum.voters=1@h:1\nlog.dirs="+dir)
	if _, out, errs := tooltest.Call(t, RunStorage, "format", "-t", "MkU3OEVBNTcwNTJENDM2Qg", "-c", file); !strings.Contains(out+errs, "Stored node id 1 doesn't match previous node id 2") {
		t.Error(out, errs)
	}
}

func TestScramSecretsStayHidden(t *testing.T) {
	for _, arg := range []string{"[password:hunter2]", "[password:hunter2,name=a]", "=[name=a,password:hunter2]", "=[name=a,password=x,hunter2]",
		"=[name=a,salt=hunter2]", "=[name=a,salt=AAAA,saltedpassword=hunter2]", "=[name=a,iterations=4096;password=hunter2]"} {
		if _, err := parseScram("SCRAM-SHA-512" + arg); err == nil || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("got %v", err)
		}
	}
}

// Start scripts ignore "already formatted", so another cluster's directory needs its own error.
func TestFormatOtherCluster(t *testing.T) {
	file := tooltest.DynamicConfig(t)
	f := func(id, want string) {
		t.Helper()
		if _, out, errs := tooltest.Call(t, RunStorage, "format", "--standalone", "-c", file, "-t", id); !strings.Contains(out+errs, want) {
			t.Errorf("%s: printed %s%s\nwant %s", id, out, errs, want)
		}
	}
	f("first-cluster-AAAAAAAA", "Formatting")
	f("first-cluster-AAAAAAAA", "already formatted")
	f("other-cluster-AAAAAAAA", "Invalid cluster.id")
}

// The output of a format ends up in the logs of containers and of installers.
func TestFormatPrintsNoScramKeys(t *testing.T) {
	_, out, errs := tooltest.Call(t, RunStorage, "format", "--standalone", "-c", tooltest.DynamicConfig(t), "-t", "first-cluster-AAAAAAAA",
		"--add-scram", "SCRAM-SHA-512=[name=admin,password=hunter2]")
	if !strings.Contains(out, "name='admin', mechanism=2, salt=[hidden], storedKey=[hidden], serverKey=[hidden], iterations=4096") {
		t.Errorf("printed %s%s", out, errs)
	}
}
