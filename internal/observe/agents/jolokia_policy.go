package agents

import (
	"archive/zip"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"strings"

	"github.com/highwater/highwater/internal/observe/jolokia"
)

// findPolicy reads the policy of Jolokia's agent. Only the one at the default location may be
// missing.
func findPolicy(location, jar string, env environment) (p jolokia.Policy, _ error) {
	u, err := url.Parse(cmp.Or(location, "classpath:/jolokia-access.xml"))
	if err != nil || u.Scheme != "file" && u.Scheme != "classpath" {
		return p, errors.New("policyLocation must begin with file: or classpath:")
	}
	var text []byte
	name := cmp.Or(u.Path, u.Opaque)
	if u.Scheme == "file" {
		text, err = os.ReadFile(name)
	} else {
		text, err = fromClassPath(append(filepath.SplitList(env("CLASSPATH")), jar), strings.TrimPrefix(name, "/"))
	}
	if location == "" && errors.Is(err, fs.ErrNotExist) {
		return p, nil
	} else if err != nil {
		return p, err
	}
	if p, err = jolokia.ParsePolicy(bytes.NewReader(text)); err != nil {
		return p, fmt.Errorf("%s: %w", name, err)
	}
	return p, nil
}

func fromClassPath(entries []string, name string) ([]byte, error) {
	for _, entry := range entries {
		places := []string{cmp.Or(entry, ".")}
		if strings.HasSuffix(entry, "*") {
			places, _ = filepath.Glob(entry + ".jar") // a malformed entry has no jars
		}
		for _, place := range places {
			if text, err := readResource(place, name); !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, zip.ErrFormat) {
				return text, err
			}
		}
	}
	return nil, fmt.Errorf("%s in CLASSPATH or the agent's jar: %w", name, fs.ErrNotExist)
}

// readResource reads a file in a directory or a jar.
func readResource(place, name string) ([]byte, error) {
	if info, err := os.Stat(place); err == nil && info.IsDir() {
		return os.ReadFile(filepath.Join(place, name))
	}
	jar, err := zip.OpenReader(place)
	if err != nil {
		return nil, err
	}
	defer jar.Close()
	return fs.ReadFile(jar, name)
}
