package tool

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/client"
)

// TestReadProperties checks the order of keys and that errors match those of Kafka's tools.
func TestReadProperties(t *testing.T) {
	file := filepath.Join(t.TempDir(), "client.properties")
	f := func(text string, want ...string) {
		t.Helper()
		if err := os.WriteFile(file, []byte(text), 0o666); err != nil {
			t.Fatal(err)
		}
		list, err := ReadProperties(file)
		if err != nil {
			t.Errorf("%q: %v", text, err)
		}
		var got []string
		for _, p := range list {
			got = append(got, p.Key, p.Value)
		}
		if strings.Join(got, "|") != strings.Join(want, "|") {
			t.Errorf("%q: %q, want %q", text, got, want)
		}
	}
	f("z=1\na: 2\r\nz 3\n# x=y\n", "z", "3", "a", "2")
	f("a=b\\\n\nc=1", "a", "b", "c", "1")
	f("\ufeffssl.truststore.location=/home/jörg/ca.pem\r\n", "ssl.truststore.location", "/home/jörg/ca.pem")
	f("sasl.jaas.config=x required username=\"u\";", "sasl.jaas.config", `x required username="u";`)
	if err := os.WriteFile(file, []byte(`a=\u00`), 0o666); err != nil {
		t.Fatal(err)
	}
	for name, class := range map[string]string{file: "java.lang.IllegalArgumentException", file + ".none": "java.nio.file.NoSuchFileException"} {
		var e *client.JavaError
		if _, err := ReadProperties(name); !errors.As(err, &e) || e.Class != class {
			t.Errorf("%s: %v instead of %s", name, err, class)
		}
	}
}
